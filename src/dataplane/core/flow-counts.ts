import { type CountedFlow, type CountedFlows, FLOW_COUNTS_MAX } from './policy.ts';

/** Sums flows that differ only in their count, in a bounded table. */
export class FlowCounts {
  readonly #flows = new Map<string, CountedFlow & { count: number }>();
  readonly #entriesMax: number;
  #overflow = 0;

  constructor(entriesMax = FLOW_COUNTS_MAX) {
    this.#entriesMax = entriesMax;
  }

  add(flow: CountedFlow): void {
    const { vni, source, destination, protocol, port, verdict, count } = flow;
    // The length keeps the two names apart.
    const key = `${vni} ${protocol} ${port} ${verdict} ${source.length} ${source}${destination}`;
    const known = this.#flows.get(key);
    if (known !== undefined) known.count += count;
    else if (this.#flows.size < this.#entriesMax) this.#flows.set(key, { ...flow });
    else this.#overflow += count;
  }

  addAll({ flows, overflow }: CountedFlows): void {
    for (const flow of flows) this.add(flow);
    this.#overflow += overflow;
  }

  /** Returns the counts, and begins anew. */
  take(): CountedFlows {
    const taken = { flows: [...this.#flows.values()], overflow: this.#overflow };
    this.#flows.clear();
    this.#overflow = 0;
    return taken;
  }
}
