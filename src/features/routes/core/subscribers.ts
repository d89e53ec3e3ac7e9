/** A node stays subscribed for this long after its last query. It exceeds the probe interval of a busy metered path. */
const SUBSCRIPTION_MS = 30_000;
/** Nodes query every 5 s or more often. */
const SILENCE_MS = 6000;

interface Subscriber {
  readonly node: string;
  readonly vni: number;
  readonly atMs: number;
}

/** The nodes that have recently queried this gateway. It sends them changes unasked. */
export class Subscribers {
  readonly #all = new Map<string, Subscriber>();

  onQuery(node: string, vni: number, nowMs: number): void {
    this.#all.set(`${vni} ${node}`, { node, vni, atMs: nowMs });
  }

  list(nowMs: number): Subscriber[] {
    for (const [key, { atMs }] of this.#all)
      if (nowMs - atMs > SUBSCRIPTION_MS) this.#all.delete(key);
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
    const silent = this.list(nowMs).filter(({ atMs }) => nowMs - atMs > SILENCE_MS);
    return [...new Set(silent.map(({ node }) => node))];
  }
}
