import type { NodeUplinks } from '../../agent/uplinks/node-uplinks.ts';
import type { Fault, FaultTarget } from '../wire/messages.ts';
import { invalidFault } from '../wire/syntax.ts';

type Uplinks = Pick<NodeUplinks, 'report' | 'isRemote'>;

/**
 * Says on which uplinks the targets apply. `uplink-down` affects one of them, and spares the site's own nodes. Other
 * faults affect all, or the node would evade them by failing over.
 *
 * @throws SwarmError SWARM_INVALID
 */
export function assignUplinks(
  { effect }: Fault,
  targets: readonly FaultTarget[],
  uplinks: Uplinks | undefined,
): readonly FaultTarget[] {
  const names = uplinks?.report.uplinks.map(({ name }) => name) ?? [];
  if (effect.kind !== 'uplink-down')
    return names.length === 0 ? targets : targets.map((one) => ({ ...one, extraLinks: names }));
  if (targets.length === 0) return targets;
  if (uplinks === undefined)
    throw invalidFault(
      "the node lists no uplinks: set the agent option 'uplinks', or cut it off with 'partition'",
    );
  const { uplink } = effect;
  if (!names.includes(uplink))
    throw invalidFault(`the node has no uplink '${uplink}': use ${names.join(' or ')}`);
  if (names.indexOf(uplink) < uplinks.report.uplinks.findIndex(({ isActive }) => isActive))
    throw invalidFault(
      `the node has already left ${uplink}, so the fault would test nothing: wait until 'shoal status' shows that it has returned`,
    );
  const remote = targets.filter(({ address }) => uplinks.isRemote(address));
  if (remote.length === 0)
    throw invalidFault(
      'the node reaches no other node through its uplinks: choose one at another site',
    );
  return remote.map((one) => ({ ...one, extraLinks: [uplink], onlyLink: uplink }));
}
