/** Heartbeats without an event before the interval grows. Messages have left gossipsub's cache by then. */
const QUIET_HEARTBEATS = 15;
const QUIET_FACTOR = 30;
const EVENTS = ['message', 'subscription-change', 'gossipsub:graft', 'gossipsub:prune'];

/** Internal members of gossipsub. */
interface Internals extends EventTarget {
  readonly opts: { heartbeatInterval: number };
  /** Peers that may be grafted again later. */
  readonly backoff: ReadonlyMap<string, unknown>;
  isStarted(): boolean;
  /** Replaces the timer of the next one. */
  runHeartbeat(): void;
}

/**
 * gossipsub's heartbeat repairs meshes and announces recent messages. Slows it down while there is neither to do.
 *
 * @returns Restores the full rate; for the events that gossipsub does not report.
 */
export function paceHeartbeat(gossipsub: object): () => void {
  const gossip = gossipsub as Internals;
  const { opts } = gossip;
  const intervalMs = opts.heartbeatInterval;
  let quiet = 0;
  const wake = () => {
    quiet = 0;
    if (opts.heartbeatInterval === intervalMs) return;
    opts.heartbeatInterval = intervalMs;
    setImmediate(() => gossip.isStarted() && gossip.runHeartbeat());
  };
  for (const event of EVENTS) gossip.addEventListener(event, wake);
  gossip.addEventListener('gossipsub:heartbeat', () => {
    quiet = gossip.backoff.size > 0 ? 0 : quiet + 1;
    if (quiet >= QUIET_HEARTBEATS) opts.heartbeatInterval = QUIET_FACTOR * intervalMs;
  });
  return wake;
}
