import t from 'tap';
import {
  figureOf,
  findMedianInterval,
  formatPairedRatio,
  type PairedRatio,
  pairRatio,
} from '../../../bench/support/statistics.ts';

const ranks = (count: number) => Array.from({ length: count }, (_, at) => count - at);

t.test('the interval of a median has the ranks of the sign test', async (t) => {
  for (const [count, interval] of [
    [0, undefined],
    [5, undefined],
    [6, [1, 6]],
    [9, [2, 8]],
    [15, [4, 12]],
    [25, [8, 18]],
    [100, [40, 61]],
    [2000, [956, 1045]],
  ] as const)
    t.strictSame(findMedianInterval(ranks(count)), interval, `${count} samples`);
});

t.test('a ratio shows a difference only if its interval excludes 1', async (t) => {
  // The machine's speed drifts by more than the paths differ.
  const peer = [10, 20, 30, 40, 50, 60];
  const describe = (factors: number[]) =>
    formatPairedRatio(
      pairRatio(
        figureOf(factors.map((one, at) => one * (peer[at] as number))),
        figureOf(peer),
      ) as PairedRatio,
    );
  t.equal(describe([0.8, 0.9, 0.9, 0.9, 0.9, 0.95]), '0.90 (0.80–0.95)');
  t.equal(describe([1.1, 1.2, 1.2, 1.2, 1.2, 1.3]), '1.20 (1.10–1.30)');
  t.equal(describe([0.8, 0.9, 0.9, 0.9, 0.9, 1]), '0.90 (0.80–1.00), no difference shown');
  t.equal(
    describe([0.5, 0.5, 0.5, 0.5, 0.5, Number.NaN]),
    '0.50, no difference shown: too few rounds',
  );
});
