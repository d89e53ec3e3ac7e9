import { formatEnd } from '../../../model/policy/edges.ts';
import { type Edge, FLOW_WINDOW_MS } from '../../../model/policy/flows.ts';

/** The flows of further pairs count under `OTHER`, which no service can be called. */
export const SERIES_MAX = 512;
const OTHER = '(other)';

type SeriesLabels = Pick<Edge, 'source' | 'destination' | 'verdict'>;

/** Attachments choose their names freely, so they share one value. */
const labelOf = (key: string) => (key.startsWith('attachment:') ? 'attachment:*' : formatEnd(key));

/** Sums flows into a bounded number of series for the metrics. A series ends after an hour without a flow. */
export class FlowTotals {
  uncounted = 0;
  readonly #series = new Map<string, { labels: SeriesLabels; value: number; lastMs: number }>();

  add(flows: readonly (Edge & { count: number })[], overflow: number, nowMs: number): void {
    this.uncounted += overflow;
    for (const [key, { lastMs }] of this.#series)
      if (lastMs <= nowMs - FLOW_WINDOW_MS) this.#series.delete(key);
    for (const { source, destination, verdict, count } of flows) {
      const own = { source: labelOf(source), destination: labelOf(destination), verdict };
      const fits = this.#series.size < SERIES_MAX || this.#series.has(JSON.stringify(own));
      const labels = fits ? own : { source: OTHER, destination: OTHER, verdict };
      const key = JSON.stringify(labels);
      const value = (this.#series.get(key)?.value ?? 0) + count;
      this.#series.set(key, { labels, value, lastMs: nowMs });
    }
  }

  list(): { readonly labels: SeriesLabels; readonly value: number }[] {
    return Array.from(this.#series.values(), ({ labels, value }) => ({ labels, value }));
  }
}
