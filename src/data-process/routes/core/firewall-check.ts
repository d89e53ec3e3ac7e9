/** Decides whether the firewall of a gateway's host drops a route's traffic. */
import { formatHostPort } from '../../../base/host-port.ts';

/** The check remembers this many destinations that have passed, and as many that never have. */
const DESTINATIONS_MAX = 4;
const RETRY_MS = 10_000;
/** A dropped reply counts for this long, because the device may have stopped replying since. */
const REPLY_MEMORY_MS = 60_000;

export interface Destination {
  readonly address: string;
  readonly protocol: 'tcp' | 'udp';
  readonly port: number;
}

/** What the firewall did with the latest packet of one kind: a flow's first, a later one, or a server's SYN-ACK. */
export interface Observation extends Destination {
  readonly kind: 'first' | 'later' | 'reply';
  readonly isDropped: boolean;
}

export interface Probe extends Destination {
  /** Otherwise the host discards the probe after its firewall, and the device sees nothing. */
  readonly needsReply: boolean;
}

const describe = (to: Destination) => `${formatHostPort(to)}/${to.protocol}`;

/**
 * One dropped packet proves little, because the firewall may be an allow list, or be reloading. So a drop makes the check
 * probe the destinations that clients have used, and the route is blocked only if none passes. The probes continue while it
 * is blocked, because the clients have moved to another gateway by then.
 */
export class FirewallCheck {
  /** The evidence, while the route is blocked. */
  error: string | undefined;
  /** Least recently seen first. */
  readonly #seen = new Map<string, { to: Destination; isDropped: boolean; hasPassed: boolean }>();
  #droppedReply: { readonly to: Destination; readonly atMs: number } | undefined;
  #repliedMs = Number.NEGATIVE_INFINITY;
  #probedMs = Number.NEGATIVE_INFINITY;
  #wasProbing = false;

  /** @param observations Those since the last call, which include the results of its probes. */
  step(observations: readonly Observation[], nowMs: number): Probe[] {
    let hasNewDrop = false;
    for (const one of observations)
      if (one.kind === 'reply') this.#onReply(one, nowMs);
      else if (this.#onRequest(one)) hasNewDrop = true;
    for (const hasPassed of [false, true]) {
      const group = this.#seen
        .entries()
        .filter(([, one]) => one.hasPassed === hasPassed)
        .toArray();
      for (const [key] of group.slice(0, -DESTINATIONS_MAX)) this.#seen.delete(key);
    }
    if (nowMs - (this.#droppedReply?.atMs ?? nowMs) > REPLY_MEMORY_MS)
      this.#droppedReply = undefined;
    const error = this.#findError();
    if (error === undefined || this.#wasProbing) this.error = error;
    const isDue =
      this.error === undefined
        ? hasNewDrop || error !== undefined
        : nowMs - this.#probedMs >= RETRY_MS;
    this.#wasProbing = isDue;
    if (!isDue) return [];
    this.#probedMs = nowMs;
    const probes = Array.from(this.#seen.values(), ({ to }) => ({ ...to, needsReply: false }));
    return this.#droppedReply
      ? [...probes, { ...this.#droppedReply.to, needsReply: true }]
      : probes;
  }

  /** @returns Whether it is a drop that was not known. */
  #onRequest({ kind, isDropped, ...to }: Observation): boolean {
    const key = describe(to);
    const before = this.#seen.get(key);
    this.#seen.delete(key);
    // Most firewalls accept established flows before any other rule, so only a first packet gives the verdict.
    this.#seen.set(key, {
      to,
      isDropped: kind === 'first' ? isDropped : before?.isDropped === true,
      hasPassed: kind === 'later' || !isDropped || before?.hasPassed === true,
    });
    return isDropped && !before?.isDropped;
  }

  /** A dropped reply counts only while no other passes. */
  #onReply({ kind: _, isDropped, ...to }: Observation, nowMs: number): void {
    if (!isDropped) this.#repliedMs = nowMs;
    this.#droppedReply = nowMs - this.#repliedMs < RETRY_MS ? undefined : { to, atMs: nowMs };
  }

  #findError(): string | undefined {
    const all = [...this.#seen.values()];
    const [example] = all.map(({ to }) => describe(to)).sort();
    if (example !== undefined && all.every(({ isDropped }) => isDropped))
      return `its firewall drops the connections from shoal-out, such as those to ${example}`;
    return (
      this.#droppedReply && `its firewall drops the replies from ${describe(this.#droppedReply.to)}`
    );
  }
}
