import t from 'tap';
import { medianOf, quantileOf } from '../../src/base/quantile.ts';

const upTo = (count: number) => Array.from({ length: count }, (_, i) => i + 1);

t.test('a percentile is the smallest value that so many percent do not exceed', async (t) => {
  const wrong = upTo(300).flatMap((count) => {
    const values = upTo(count);
    return [0, ...upTo(100)]
      .filter(
        (percent) =>
          quantileOf(values, percent / 100) !== values.find((n) => 100 * n >= percent * count),
      )
      .map((percent) => `p${percent} of ${count}`);
  });
  t.strictSame(wrong, []);
  t.equal(quantileOf(upTo(16), 0.99), 16, 'p99 of a small set is its worst value');
  t.equal(quantileOf([], 0.99), 0);
});

t.test('a median favours neither of two middle values', async (t) => {
  t.equal(medianOf([10, 2, undefined, 3]), 3);
  t.equal(medianOf([10, 2, 4, 3]), 3.5);
  t.equal(medianOf([undefined]), undefined);
});
