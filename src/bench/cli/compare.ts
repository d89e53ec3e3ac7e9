/** Compares a result with an earlier one row by row, because a median hides a single bad link. */
import { formatNumber, type Table, type Text, type Tone } from '../../health/page/index.ts';
import { BENCHES, betterOf, type Metric } from '../core/metrics.ts';
import { changedConditions, describeLimit } from './explain.ts';
import { formatQuantity } from './quantities.ts';
import { listRows, type Result, resultLabel, rowsByLabel } from './result.ts';

/** Runs differ by this factor without a cause, so a smaller one gets no colour. */
const NOISE_FACTOR = 1.1;

/** Says how `own` compares with `other`. The factor is never below 1, so a rate and a time read the same way. */
export function ratioCell(
  own: number,
  other: number,
  better: 'higher' | 'lower',
): { text: string; tone?: Tone } {
  const factor = Math.max(own, other) / Math.min(own, other);
  if (own === other || formatNumber(factor) === '1') return { text: 'same' };
  const isBetter = own > other === (better === 'higher');
  const word = isBetter ? 'better' : 'worse';
  const text = Number.isFinite(factor) ? `${formatNumber(factor)}× ${word}` : word;
  return factor < NOISE_FACTOR ? { text } : { text, tone: isBetter ? 'good' : 'bad' };
}

/** Added to both values before ranking, so that 0.05 ms → 0.2 ms does not outrank a halved throughput. */
const NOISE_FLOORS = { ms: 2, '%': 2, 'bit/s': 1, '/s': 1, bytes: 1 };

/** The row in which `metric` worsened most, or improved least. */
function worstChange(metric: Metric, result: Result, earlier: Result) {
  const earlierRows = rowsByLabel(earlier.rows);
  const changes = result.rows.flatMap((row) => {
    const earlierRow = earlierRows.get(resultLabel(row));
    const [now, before] = [row.values[metric.name], earlierRow?.values[metric.name]];
    if (earlierRow === undefined || now === undefined || before === undefined) return [];
    const growth = (now + NOISE_FLOORS[metric.unit]) / (before + NOISE_FLOORS[metric.unit]);
    return {
      metric,
      row,
      earlierRow,
      now: formatQuantity(now, metric.unit),
      before: formatQuantity(before, metric.unit),
      ratio: ratioCell(now, before, betterOf(metric)),
      severity: betterOf(metric) === 'lower' ? growth : 1 / growth,
    };
  });
  return changes.sort((a, b) => b.severity - a.severity)[0];
}

/** Rows that are missing now, then the worst row overall, then the worst row of each metric. */
export function comparisonBlocks(result: Result, earlier: Result): (Text | Table)[] {
  const { metrics, paths } = BENCHES[result.bench];
  const noun = paths ? 'pair' : 'node';
  const measured = ({ rows }: Result) =>
    new Set(rows.filter(({ values }) => values[metrics[0]!.name] !== undefined).map(resultLabel));
  const onlyIn = (one: Result, other: Result, title: string): Text[] => {
    const others = measured(other);
    const labels = measured(one)
      .values()
      .filter((label) => !others.has(label))
      .toArray();
    return labels.length === 0
      ? []
      : [{ kind: 'text', tone: 'warning', text: `${title}: ${listRows(labels)}` }];
  };
  const lost = onlyIn(earlier, result, 'Measured earlier, but not now');
  const added = onlyIn(result, earlier, 'Not in the earlier run');
  const changes = metrics
    .filter(({ isDetail }) => !isDetail)
    .flatMap((metric) => worstChange(metric, result, earlier) ?? []);
  const waits = ({ rows }: Result) => rows.some(({ settling }) => settling !== undefined);
  const hasOtherMethod = waits(result) && !waits(earlier);
  const caveat: Text = {
    kind: 'text',
    tone: 'warning',
    text: 'The earlier run did not wait for the loaded latency to settle, so those figures are not comparable.',
  };
  // The p99 of a short trial depends on one or two samples.
  const [worst] = changes
    .filter(({ metric }) => !metric.name.endsWith('p99'))
    .filter(({ metric }) => !(hasOtherMethod && metric.name === 'loaded-p50'))
    .sort((a, b) => b.severity - a.severity);
  if (worst === undefined) return [...lost, ...added];
  const details = {
    Changed: changedConditions(worst.row, worst.earlierRow).join('; '),
    'Likely limit': describeLimit(worst.row) ?? '',
  };
  return [
    ...lost,
    {
      kind: 'text',
      tone: worst.severity >= NOISE_FACTOR ? 'warning' : 'muted',
      text: `Worst ${noun} against the earlier run: ${resultLabel(worst.row)}, ${worst.metric.name} ${worst.now}, was ${worst.before} (${worst.ratio.text})`,
      details: Object.entries(details).filter(([, text]) => text !== ''),
    },
    {
      kind: 'table',
      header: ['metric', `worst ${noun}`, 'now', 'earlier', 'change'],
      rows: changes.map(({ metric, row, now, before, ratio }) => [
        metric.name,
        resultLabel(row),
        now,
        before,
        ratio,
      ]),
    },
    ...added,
    ...(hasOtherMethod ? [caveat] : []),
  ];
}

/** Lists the settings that affect the figures and differ between the runs. */
export function changedSettings(now: Result['settings'], earlier: Result['settings']): string[] {
  const flagsOf = ({ durationMs, bitsPerSecond, parallel, network }: Result['settings']) => ({
    '--seconds': durationMs / 1000,
    '--bandwidth': bitsPerSecond > 0 ? `${bitsPerSecond / 1e6}Mbit` : 'not set',
    '--parallel': parallel,
    '--network': network ?? 'not set',
  });
  const current = Object.values(flagsOf(now));
  return Object.entries(flagsOf(earlier)).flatMap(([flag, value], i) =>
    value === current[i] ? [] : `${flag} ${value} (now ${current[i]})`,
  );
}
