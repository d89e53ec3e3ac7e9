import { parseComparison } from '../../cli/comparison.ts';
import { usage } from '../../cli/error.ts';
import type { Bench, Unit } from '../core/metrics.ts';
import { formatQuantity, parseQuantity } from './quantities.ts';
import { percentOf, type ResultRow, resultLabel, rowsByLabel } from './result.ts';

const EXAMPLES: Readonly<Record<Unit, string>> = {
  'bit/s': '5Gbit',
  '/s': '20k',
  bytes: '1450',
  ms: '2ms',
  '%': '0.1%',
};

export type Expectation = ReturnType<typeof parseExpectations>[number];

export type ExpectationVerdict = ReturnType<typeof evaluateExpectation>;

/** Parses `tcp1>=5Gbit,p99<=2ms,tcp4>=90%,pps>=80% of earlier`. @throws CliError CLI_USAGE */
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
    const { reference, limit } = parseLimit(quantity, metric.unit, bench);
    if (limit === undefined)
      throw usage(
        `--expect: ${name} takes a value such as ${EXAMPLES[metric.unit]} or '90% of earlier', not '${quantity}'`,
      );
    return { text, metric, reference, holds: (value: number) => compare(value, limit) };
  });
}

/** With a `reference`, the limit is a percentage of the same row's value there. */
function parseLimit(
  quantity: string,
  unit: Unit,
  bench: Bench,
): { reference?: 'baseline' | 'earlier'; limit: number | undefined } {
  const suffixAt = quantity.search(/%\s*of\s+earlier$/i);
  if (suffixAt >= 0)
    return { reference: 'earlier', limit: parseQuantity(quantity.slice(0, suffixAt + 1), '%') };
  if (bench.paths !== undefined && unit !== '%' && quantity.endsWith('%'))
    return { reference: 'baseline', limit: parseQuantity(quantity, '%') };
  return { limit: parseQuantity(quantity, unit) };
}

/**
 * Lists the rows that do not meet the condition, with their values. A value that was not measured fails, and so does a
 * row that only one of two compared runs has.
 */
export function evaluateExpectation(
  expectation: Expectation,
  rows: readonly ResultRow[],
  earlierRows: readonly ResultRow[] = [],
) {
  const { text, metric, reference, holds } = expectation;
  const measured = rows.filter(({ values }) => values[metric.name] !== undefined);
  const evaluated = metric.isSparse && measured.length > 0 ? measured : rows;
  if (reference === 'earlier') {
    const present = rowsByLabel(rows);
    const lost = earlierRows.map(resultLabel).filter((label) => !present.has(label));
    const failures = failuresAgainst(expectation, evaluated, earlierRows);
    return {
      condition: text,
      failures: [...lost.map((label) => `${label} not measured`), ...failures],
    };
  }
  const failures = evaluated.flatMap((row) => {
    const own = row.values[metric.name];
    const value = reference ? percentOf(own, row.baseline?.values[metric.name]) : own;
    if (value === undefined) return `${resultLabel(row)} not measured`;
    return holds(value)
      ? []
      : `${resultLabel(row)} ${formatQuantity(value, reference ? '%' : metric.unit)}`;
  });
  return { condition: text, failures };
}

/** The worst row comes first, because reports list only a few. */
function failuresAgainst(
  { metric, holds }: Expectation,
  rows: readonly ResultRow[],
  earlierRows: readonly ResultRow[],
): string[] {
  const { name, unit } = metric;
  const earlier = rowsByLabel(earlierRows);
  const failures = rows.flatMap((row) => {
    const label = resultLabel(row);
    const [now, before] = [row.values[name], earlier.get(label)?.values[name]];
    if (now === undefined) return { factor: Infinity, text: `${label} not measured` };
    if (before === undefined) return { factor: 0, text: `${label} not measured earlier` };
    // 0 is 100 % of 0, and anything more exceeds every percentage.
    const percent = now === before ? 100 : (100 * now) / before;
    if (holds(percent)) return [];
    const text = `${label} ${formatQuantity(now, unit)} (was ${formatQuantity(before, unit)})`;
    return { factor: Math.max(percent / 100, 100 / percent), text };
  });
  return failures.sort((a, b) => b.factor - a.factor).map(({ text }) => text);
}
