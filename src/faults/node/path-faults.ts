/** The agent's share of `paths: all` and of recovery. The data process does the rest together with the injector (ADR 79). */
import { setTimeout as delay } from 'node:timers/promises';
import { parseRemote } from '../../agent/host/addresses.ts';
import type { SwarmView } from '../../agent/swarm/swarm-view.ts';
import { attempt } from '../../base/attempt.ts';
import { listRetransmitting } from '../../dataplane/io/index.ts';
import { findPathObstacle, restrictsPaths } from '../core/all-paths.ts';
import type { LocalPart } from '../wire/messages.ts';
import { invalidFault, isDnsEffect } from '../wire/syntax.ts';

/** A path needs about a second to become direct again after an earlier fault. */
const RECOVERY = { pollMs: 250, polls: 12 };
/** A connection that retransmits within this time is left to recover by itself. */
const STALL_MS_MAX = 3_000;
/** Timeouts for the data process to apply a fault. They must stay below the manager's request timeout. */
const SYNC_MS_MAX = { prepare: 4_000, start: 2_000 };

/**
 * Returns the result of `resolveParts` as soon as this node's paths allow the parts.
 *
 * @throws SwarmError SWARM_INVALID
 */
export async function whenPathsAllow(
  swarm: SwarmView<'paths'>,
  resolveParts: () => readonly LocalPart[],
): Promise<readonly LocalPart[]> {
  for (let poll = 0; ; poll++) {
    const parts = resolveParts();
    const paths = swarm.paths.list().map((path) => ({
      ...path,
      address: path.endpoint ? parseRemote(path.endpoint)?.address : undefined,
    }));
    const obstacle = parts.map((part) => findPathObstacle(part, paths)).find(Boolean);
    if (obstacle === undefined) return parts;
    if (poll === RECOVERY.polls) throw invalidFault(obstacle);
    await delay(RECOVERY.pollMs);
  }
}

/**
 * Subscribes the data process to the injector. Waits for it only if one of the parts depends on it.
 *
 * @returns False if it was needed and did not respond in time.
 */
export async function syncDataProcess(
  { data }: SwarmView<'data'>,
  parts: readonly Pick<LocalPart, 'fault'>[],
  phase: keyof typeof SYNC_MS_MAX,
): Promise<boolean> {
  const synced = data.call('syncFaults').catch(() => false);
  if (!parts.some(({ fault }) => restrictsPaths(fault) || isDnsEffect(fault.effect))) return true;
  return Promise.race([synced, delay(SYNC_MS_MAX[phase], false, { ref: false })]);
}

/**
 * Replaces the connections on the gossip port that a fault has left in TCP's retransmission backoff. They would carry
 * no record and no request between nodes for up to the fault's length again, and no socket option resets the timer.
 *
 * @returns The ids of their nodes.
 */
export function replaceStalledConnections({ gossip }: SwarmView<'gossip'>): string[] {
  const sockets = attempt(listRetransmitting) ?? [];
  return gossip.reconnectByPorts(sockets.filter(({ waitMs }) => waitMs > STALL_MS_MAX));
}
