import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { attempt } from '../../../base/attempt.ts';
import { groupBy } from '../../../base/collections.ts';
import { listTcpPeers, listUnresolvedNeighbors } from '../../../dataplane/io/index.ts';
import { LISTED_MAX, type NodeReport } from '../index.ts';

/** Clients get this long to notice that an address is gone. */
const GRACE_MS = 20_000;
/** A client that has sent nothing for this long has stopped trying. */
const IDLE_MS = 30_000;

/**
 * Finds the tasks that still send to a removed virtual IP. Nothing answers ARP or neighbour discovery for it, so no
 * balancer counts these flows, but the task's neighbour table has an unresolved entry with the time of its last use.
 */
export function findStaleAddresses(
  swarm: SwarmView<'attachments' | 'timeline'>,
  nowMs = performance.now(),
): NodeReport['staleAddresses'] {
  const removed = groupBy(swarm.timeline.listRemovedVips(nowMs), ({ networkId }) => networkId);
  const createdAtMs = new Map(swarm.assignments.tasks.map((t) => [`${t.id}`, t.createdAtMs]));
  const candidates = swarm.attachments.list().flatMap(({ saved, assigned, netns }) => {
    const task = assigned?.service?.taskId ?? '';
    const taskAgeMs = Date.now() - (createdAtMs.get(task) ?? Infinity);
    const vips = removed.get(saved.networkId)?.filter(({ ageMs }) => ageMs < taskAgeMs) ?? [];
    return netns !== undefined && vips.length > 0 ? { task, netns, vips } : [];
  });
  const found = candidates.slice(0, LISTED_MAX).flatMap(({ task, netns, vips }) => {
    // The namespace is gone if the task has just ended.
    const unresolved = attempt(() => listUnresolvedNeighbors(netns));
    const vip = vips.findLast(({ address, ageMs }) => {
      const idleMs = unresolved?.get(address) ?? Infinity;
      return idleMs < Math.min(IDLE_MS, ageMs - GRACE_MS) && !isLingering(netns, address);
    });
    if (vip === undefined) return [];
    const { service: server, networkId: network, address, ageMs } = vip;
    return { task, server, network, address, since: { ageMs } };
  });
  return found.length > 0 ? found : undefined;
}

/** A connection from before the removal may retransmit for minutes, although its client has moved to the new address. */
function isLingering(netns: string, address: string): boolean {
  const has = (state: 'connecting' | 'connected') =>
    attempt(() => listTcpPeers(netns, state))?.includes(address) ?? false;
  return has('connected') && !has('connecting');
}
