import { parseComparison } from '../../../cli/comparison.js';
import { usage } from '../../../cli/error.js';
import type { Bench, Unit } from '../core/metrics.js';
import { formatQuantity, parseQuantity } from './quantities.js';
import { percentOf, type ResultRow, resultLabel } from './result.js';

const EXAMPLES: Readonly<Record<Unit, string>> = {
  'bit/s': '5Gbit',
  '/s': '20k',
  bytes: '1450',
  ms: '2ms',
  '%': '0.1%',
};

export type Expectation = ReturnType<typeof parseExpectations>[number];

export type ExpectationVerdict = ReturnType<typeof judgeExpectation>;

/** Parses `tcp1>=5Gbit,p99<=2ms,tcp4>=90%`. @throws CliError CLI_USAGE */
export function parseExpectations(list: string, bench: Bench) {
  const parts = list.trimEnd().replace(/,$/, '').split(',');
  return parts.map((part) => {
    const text = part.trim();
    const comparison = parseComparison(text);
    if (comparison === undefined)
      throw usage(`--expect takes conditions in quotes, such as "${bench.expect}", not '${text}'`);
    const { name, compare, quantity } = comparison;
    const metric = bench.metrics.find((one) => one.name === name.toLowerCase());
    if (metric === undefined)
      throw usage(
        `--expect: unknown metric '${name}': use ${bench.metrics.map((one) => one.name).join(', ')}`,
      );
    // A relative value is a percentage of the baseline.
    const isRelative = bench.paths !== undefined && metric.unit !== '%' && quantity.endsWith('%');
    const limit = parseQuantity(quantity, isRelative ? '%' : metric.unit);
    if (limit === undefined)
      throw usage(
        `--expect: ${name} takes a value such as ${EXAMPLES[metric.unit]}, not '${quantity}'`,
      );
    return { text, metric, isRelative, holds: (value: number) => compare(value, limit) };
  });
}

/** Lists the rows that do not meet the condition, with their values. A value that was not measured fails. */
export function judgeExpectation(
  { text, metric, isRelative, holds }: Expectation,
  rows: readonly ResultRow[],
) {
  const measured = rows.filter(({ values }) => values[metric.name] !== undefined);
  const failures = (metric.isSparse && measured.length > 0 ? measured : rows).flatMap((row) => {
    const own = row.values[metric.name];
    const value = isRelative ? percentOf(own, row.baseline?.values[metric.name]) : own;
    if (value === undefined) return `${resultLabel(row)} not measured`;
    return holds(value)
      ? []
      : `${resultLabel(row)} ${formatQuantity(value, isRelative ? '%' : metric.unit)}`;
  });
  return { condition: text, failures };
}
