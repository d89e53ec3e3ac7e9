import t from 'tap';
import { Backoff, backoffMs } from '../../src/base/backoff.ts';
import { Prng } from '../../src/base/prng.ts';

t.test(
  'a delay doubles up to its limit, also after so many failures that it overflows',
  async (t) => {
    t.strictSame(
      [0, 1, 2, 3, 5000].map((doublings) => backoffMs(100, doublings, 500)),
      [100, 200, 400, 500, 500],
    );
    t.equal(backoffMs(0, 5000, 0), 0);
  },
);

t.test('each attempt waits for 50 to 100 % of its delay, and a reset starts over', async (t) => {
  const backoff = new Backoff(100, 500, new Prng(1));
  const shares = [1, 2].flatMap(() => {
    backoff.reset();
    return [100, 200, 400, 500, 500].map((nominalMs) => backoff.take() / nominalMs);
  });
  t.ok(shares.every((share) => share >= 0.5 && share < 1));
  t.equal(new Set(shares).size, shares.length);
});
