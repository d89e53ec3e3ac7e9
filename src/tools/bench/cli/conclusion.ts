/** States the result of `bench mesh` in a few lines. */
import { medianOf } from '../../../base/quantile.js';
import { describeLimit, describePath } from './explain.js';
import { percentOf, type ResultRow, resultLabel } from './result.js';

/** @param format Formats a metric's value in the unit that the rest of the report uses. */
export function concludeMesh(
  rows: readonly ResultRow[],
  format: (metric: string, value: number | undefined) => string,
): string[] {
  const rateOf = ({ values }: ResultRow) => values['tcp1'] ?? 0;
  const measured = rows.filter(({ values }) => values['tcp1'] !== undefined);
  const [slowest] = measured.toSorted((a, b) => rateOf(a) - rateOf(b));
  if (slowest === undefined) return ['No throughput was measured.'];
  const pairs =
    measured.length < rows.length ? `${measured.length} of ${rows.length}` : rows.length;
  const median = medianOf(measured.map(rateOf));
  const underlays = measured.map(({ baseline }) => baseline?.values['tcp1']);
  // Medians over different pairs cannot be compared.
  const share = underlays.includes(undefined) ? undefined : percentOf(median, medianOf(underlays));
  const comparison = share === undefined ? '' : `, ${Math.round(share)} % of the underlay`;
  const path = describePath(slowest);
  return [
    `Overlay TCP:  ${format('tcp1', median)}${comparison} (median of ${pairs} directions)`,
    `Worst pair:   ${resultLabel(slowest)}, ${format('tcp1', rateOf(slowest))}${path ? ` over ${path}` : ''}`,
    `Likely limit: ${describeLimit(slowest) ?? 'unknown'}`,
  ];
}
