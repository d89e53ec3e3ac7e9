import type { Metrics, Sample } from '../../../base/io/metrics.js';

export const toSnakeCase = (name: string) => name.replace(/[A-Z]/g, (c) => `_${c.toLowerCase()}`);

/** Returns one sample for each field, with the field's name as the value of the label. */
export function byField(
  label: string,
  values: Readonly<Record<string, number | undefined>> = {},
): Sample[] {
  return Object.entries(values).map(([key, value = 0]) => ({
    labels: { [label]: toSnakeCase(key) },
    value,
  }));
}

/** Returns functions that declare metrics of `source`. While it is absent, a metric with labels has no samples, and others are 0. */
export function declareMetrics<Source>(metrics: Metrics, source: () => Source | undefined) {
  const declare =
    (kind: 'gauge' | 'counter') =>
    (
      name: string,
      help: string,
      read: (source: Source) => number | Iterable<Sample>,
      ...labelNames: readonly string[]
    ) =>
      metrics.add({
        name,
        help,
        kind,
        labelNames,
        read() {
          const current = source();
          const samples = current === undefined ? [] : read(current);
          return typeof samples === 'number' ? [{ value: samples }] : samples;
        },
      });
  return { gauge: declare('gauge'), counter: declare('counter') };
}
