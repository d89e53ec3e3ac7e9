/** A node with a higher priority takes an address from one with a lower. The values are part of the wire format. */

export const UNABLE = 0;
export const LEAVING = 1;
/** The node is drained, and serves nothing. */
const LEAST = 2;
const SERVED_MAX = 100;

/**
 * A holder that hears no other node states one of these. The first is that of a node which has heard none since it took
 * the address, so the earlier holder wins when all were cut off from each other.
 */
export const UNHEARD = { newcomer: 0, incumbent: LEAST };

export interface Standing {
  /** The address would go on this link. It is absent if the node cannot hold the address. */
  readonly link: string | undefined;
  /** The node has the ports open and reaches a task for this many of the address's services. */
  readonly servedCount: number;
  readonly isDrained: boolean;
  /** The host shuts down, or the node leaves the swarm. */
  readonly isLeaving: boolean;
}

export function computePriority({ link, isLeaving, isDrained, servedCount }: Standing): number {
  if (link === undefined) return UNABLE;
  return isLeaving ? LEAVING : LEAST + Number(!isDrained) + 2 * Math.min(servedCount, SERVED_MAX);
}

/** Returns the number of services that a holder serves, or `undefined` if its priority does not tell. */
export function countServed(priority: number): number | undefined {
  return priority === LEAVING ? undefined : Math.max(0, (priority - LEAST) >> 1);
}
