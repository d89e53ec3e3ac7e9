/** `stack deploy --per --dry-run`. */
import { groupBy } from '../../../base/collections.ts';
import { listSome } from '../../../base/list-some.ts';
import { printable } from '../../../base/printable.ts';
import type { NodeJson } from '../../../cli/client/docker-json.ts';
import type { SwarmApi } from '../../../cli/client/swarm-api.ts';
import type { DeployOptions } from '../../../cli/stack/deploy.ts';
import { describeDeployment } from '../../../cli/stack/dry-run.ts';
import type { Fleet, FleetSite } from '../../../model/fleets/fleet.ts';
import { NAMED_SITES_MAX } from './fleet-api.ts';
import type { PlannedInstance } from './plan.ts';

function describeAbsence({ awaitsNodes, nodes, offlineNodes }: FleetSite): string {
  if (offlineNodes.length === nodes.length) return 'offline, so on return';
  return awaitsNodes ? 'partly when its nodes are available' : '';
}

/** Prints the changes of one site for all sites that get the same ones. */
export async function previewSites(
  api: SwarmApi,
  fleet: Fleet,
  planned: readonly PlannedInstance[],
  nodes: readonly NodeJson[],
  { print, warn, steps }: DeployOptions,
): Promise<void> {
  const previews = [];
  for (const { name, stack, status, deployment } of planned) {
    for (const warning of deployment.warnings) warn(warning, 'relayed');
    const lines = await describeDeployment(api, deployment, steps, nodes);
    // The same changes, without the names of this site's stack and nodes, and the versions of its secrets.
    const own = new Set(status.nodes);
    const shape = lines.flatMap((line) =>
      line
        .replaceAll(stack.name, '')
        .split(/[ ,;]/)
        .map((word) => (own.has(word) ? '' : word.replace(/-\d+$/, ''))),
    );
    previews.push({ name, lines, absence: describeAbsence(status), shape: shape.join(' ') });
  }
  const say = (line: string) => print(printable(line));
  const nameAll = (sites: readonly { readonly name: string }[]) =>
    listSome(
      sites.map(({ name }) => name),
      NAMED_SITES_MAX,
    );
  for (const alike of groupBy(
    previews,
    ({ shape, absence }) => `${shape && absence} ${shape}`,
  ).values()) {
    const [{ name, lines, absence }] = alike;
    const notes = [absence, alike.length > 1 && `shown for ${name}`].filter(Boolean);
    if (lines.length === 0) say(`${nameAll(alike)}: up to date`);
    else say(`${nameAll(alike)}${notes.length > 0 ? ` (${notes.join('; ')})` : ''}:`);
    for (const line of lines) print(`  ${line}`);
  }
  const held = fleet.sites.filter(({ isHeld }) => isHeld).map(({ site }) => ({ name: site }));
  if (held.length > 0) say(`${nameAll(held)}: held`);
  print('Dry run: nothing was changed');
}
