import { readLabel } from './labels.ts';
import type { Labels } from './swarm-model.ts';

/** Engine label by which an agent announces a profile other than `lan`. */
export const LINK_PROFILE_LABEL = 'shoal.link-profile';

/**
 * `wan`: the node's link is metered. All periodic traffic to and from it, with all nodes together, must stay below 20 MB
 * a month, or 7.7 bytes a second: 2 for the session, 3 for gossip, 2 for the data port.
 */
export function isMetered(engineLabels: Labels): boolean {
  return readLabel(LINK_PROFILE_LABEL, engineLabels) === 'wan';
}

/** Short enough to keep the mapping in a NAT. */
const METERED_HEARTBEAT_MS = 200_000;

/** Interval of a node's heartbeats, given the swarm's. */
export function heartbeatMsOf(engineLabels: Labels | undefined, swarmMs: number): number {
  return isMetered(engineLabels ?? {}) ? Math.max(swarmMs, METERED_HEARTBEAT_MS) : swarmMs;
}
