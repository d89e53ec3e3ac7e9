import type { Metrics } from '../../../base/io/metrics.ts';

/** One series of a metric: the values of its labels in the declared order, and then its own value. */
export type MetricRow = readonly [...labels: string[], value: number];

export const toSnakeCase = (name: string) => name.replace(/[A-Z]/g, (c) => `_${c.toLowerCase()}`);

/** Returns one series for each field, with the field's name as the value of the label. */
export function byField(values: Readonly<Record<string, number | undefined>> = {}): MetricRow[] {
  return Object.entries(values).map(([key, value = 0]) => [toSnakeCase(key), value]);
}

/**
 * Returns functions that declare metrics of `source`, each named with its labels as in `shoal_paths{state}`. While the
 * source is absent, a metric with labels has no samples, and others are 0.
 */
export function declareMetrics<Source>(metrics: Metrics, source: () => Source | undefined) {
  type Read = (source: Source) => number | readonly MetricRow[];
  const declare = (kind: 'gauge' | 'counter') => (selector: string, help: string, of: Read) => {
    const [name = '', ...labelNames] = selector.split(/[{,}]/).filter(Boolean);
    const toSample = (row: MetricRow) => ({
      labels: Object.fromEntries(labelNames.map((label, i) => [label, row[i] as string])),
      value: row.at(-1) as number,
    });
    const read = () => {
      const current = source();
      const rows = current === undefined ? [] : of(current);
      return typeof rows === 'number' ? [{ value: rows }] : rows.map(toSample);
    };
    metrics.add({ name, help, kind, labelNames, read });
  };
  return { gauge: declare('gauge'), counter: declare('counter') };
}
