const WINDOW_MS = 120_000;
/** Several browsers share the samples. */
const INTERVAL_MS_MIN = 1500;
/** A longer interval means that no browser was watching. */
const INTERVAL_MS_MAX = 15_000;

/** New flows per second of published ports, from the counters read for each request of the page. */
export class FlowRates {
  #samples: { readonly atMs: number; readonly counts: ReadonlyMap<string, number> }[] = [];

  /** @param counts Flows so far, by port. */
  add(atMs: number, counts: ReadonlyMap<string, number>): void {
    const sinceMs = atMs - (this.#samples.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY);
    if (sinceMs < INTERVAL_MS_MIN) return;
    const kept =
      sinceMs > INTERVAL_MS_MAX ? [] : this.#samples.filter((one) => atMs - one.atMs <= WINDOW_MS);
    this.#samples = [...kept, { atMs, counts }];
  }

  /** The end of each interval, in seconds up to 0. */
  seconds(): number[] {
    return this.#samples.slice(1).map(({ atMs }) => (atMs - this.#samples.at(-1)!.atMs) / 1000);
  }

  /** The rate in each interval; `null` if the port was closed or opened in it. */
  of(port: string): (number | null)[] {
    return this.#samples.slice(1).map(({ atMs, counts }, i) => {
      const before = this.#samples[i]!;
      const flows = (counts.get(port) ?? Number.NaN) - (before.counts.get(port) ?? Number.NaN);
      return flows >= 0 ? (1000 * flows) / (atMs - before.atMs) : null;
    });
  }
}
