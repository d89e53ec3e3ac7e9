import { addHousekeeping } from '../../base/io/housekeeping.ts';
import { type ControlAddress, ManagerSearch } from '../../control/index.ts';
import type { Log } from '../host/log.ts';
import type { SwarmParts, SwarmView } from './swarm-view.ts';

/** The address of a member that gossip knows to be alive, which may be newer than that in the assignments. */
export function gossipAddress({ gossip }: SwarmView<'gossip'>, nodeId: string): string | undefined {
  const member = gossip.members().find(({ id }) => id === nodeId);
  return member?.state === 'alive' ? member.address : undefined;
}

/**
 * Looks for managers that the assignments do not list, until the session ends.
 *
 * @returns A function that lists those that were found, and the listed ones at the addresses that gossip and
 * the data path have for them.
 */
export function watchManagers(
  swarm: SwarmParts,
  isMetered: boolean,
  log: Log,
): () => readonly ControlAddress[] {
  const search = new ManagerSearch({
    session: swarm.session,
    isMetered,
    members: () => otherMembers(swarm),
    ask: (id, signal) => swarm.peers.managers(id, signal),
    log,
  });
  swarm.session.onEnd(addHousekeeping(() => void search.check(performance.now())));
  return () => [...gossipedManagers(swarm), ...search.found];
}

function gossipedManagers(swarm: SwarmView<'gossip'>): readonly ControlAddress[] {
  const { cluster, nodes } = swarm.assignments;
  const ports = new Set(cluster.managers.map(({ port }) => port));
  return nodes
    .filter(({ role }) => role === 'manager')
    .flatMap(({ id }) => {
      const addresses = [swarm.gossip.hintOf(id).address, gossipAddress(swarm, id)];
      return addresses.flatMap((address) =>
        address ? Array.from(ports, (port) => ({ address, port })) : [],
      );
    });
}

/** Gossip adds the members that have joined or moved. It knows none after its keys were rotated in this node's absence. */
function otherMembers({ assignments, gossip, identity }: SwarmView<'gossip' | 'identity'>) {
  const members = new Map(
    assignments.nodes.map(({ id, gossipAddress: address, isMetered = false }) => [
      id as string,
      { id: id as string, address, isMetered },
    ]),
  );
  for (const { id, address, state } of gossip.members())
    if (state === 'alive') members.set(id, { isMetered: false, ...members.get(id), id, address });
  members.delete(identity.nodeId);
  return members
    .values()
    .filter(({ address }) => address !== '')
    .toArray();
}
