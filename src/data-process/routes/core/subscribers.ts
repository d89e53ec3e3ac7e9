import { REST_INTERVAL_MS } from './selector.ts';

/** A node stays subscribed for this long after its last query. It exceeds the probe interval of a busy metered path. */
const SUBSCRIPTION_MS = 30_000;
/** Nodes query every 5 s or more often, unless their checks rest. */
const SILENCE_MS = 6000;
/** A resting node is pinged this often, and for this long, for the sake of clients that poll every few minutes. */
const PING_INTERVAL_MS = 30_000;
const PINGS_END_MS = 300_000;

interface Subscriber {
  readonly node: string;
  readonly vni: number;
  readonly atMs: number;
  /** The node stops querying while its routes are idle. */
  readonly mayRest?: true;
}

/** The nodes that have recently queried this gateway. It sends them changes unasked. */
export class Subscribers {
  readonly #all = new Map<string, Subscriber>();
  #pingedMs = 0;

  onQuery(node: string, vni: number, nowMs: number, mayRest = false): void {
    this.#all.set(`${vni} ${node}`, { node, vni, atMs: nowMs, ...(mayRest && { mayRest }) });
  }

  list(nowMs: number): Subscriber[] {
    for (const [key, { atMs, mayRest }] of this.#all)
      if (nowMs - atMs > SUBSCRIPTION_MS + (mayRest ? REST_INTERVAL_MS : 0)) this.#all.delete(key);
    return [...this.#all.values()];
  }

  /**
   * Returns the nodes whose queries have stopped, and which need a keepalive.
   *
   * If a NAT in front of the gateway changes its address or loses its mappings, only the gateway can reopen the path.
   * But a gateway only replies, and an idle metered path is probed very rarely. A keepalive counts as traffic, so the
   * path is probed, and then retried until it works.
   */
  listSilent(nowMs: number): string[] {
    const silent = this.list(nowMs).filter(
      ({ atMs }) => nowMs - atMs > SILENCE_MS && nowMs - atMs <= SUBSCRIPTION_MS,
    );
    return [...new Set(silent.map(({ node }) => node))];
  }

  /** Returns the resting nodes that are due for a single path probe, which shows them a new NAT address at less cost. */
  takePings(nowMs: number): string[] {
    if (nowMs - this.#pingedMs < PING_INTERVAL_MS) return [];
    this.#pingedMs = nowMs;
    const due = this.list(nowMs).filter(
      ({ atMs }) => nowMs - atMs > SUBSCRIPTION_MS && nowMs - atMs <= PINGS_END_MS,
    );
    return [...new Set(due.map(({ node }) => node))];
  }
}
