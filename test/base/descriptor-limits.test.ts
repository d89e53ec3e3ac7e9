import t from 'tap';
import {
  type DescriptorLimits,
  findLowLimit,
  type LimitCalls,
  raiseLimits,
} from '../../src/base/descriptor-limits.ts';
import { takeOriginalSoftLimit } from '../../src/base/io/descriptor-limits.ts';

/** Rejects limits above `fs.nr_open`, and a higher hard limit without privileges. */
function kernel(held: DescriptorLimits, mayRaise: boolean, mostMax: number): LimitCalls {
  let limits = held;
  return {
    get: () => limits,
    set: (wanted) => {
      if (wanted.hard > mostMax || wanted.soft > wanted.hard) return false;
      if (wanted.hard > limits.hard && !mayRaise) return false;
      limits = wanted;
      return true;
    },
  };
}

const limits = (soft: number, hard: number): DescriptorLimits => ({ soft, hard });
const MANY = 1_048_576;

t.test('raises the limits as far as the kernel allows', async (t) => {
  const cases = [
    ['with privileges', limits(1024, 20_000), true, MANY, limits(262_144, 262_144)],
    [
      'with privileges, limited by fs.nr_open',
      limits(1024, 4096),
      true,
      65_536,
      limits(65_536, 65_536),
    ],
    [
      'only the soft limit without privileges',
      limits(1024, 20_000),
      false,
      MANY,
      limits(20_000, 20_000),
    ],
    ['already raised', limits(20_000, 20_000), false, MANY, limits(20_000, 20_000)],
    ['up to a larger hard limit', limits(1024, 524_288), true, MANY, limits(524_288, 524_288)],
    ['keeps larger limits', limits(MANY, MANY), true, MANY, limits(MANY, MANY)],
  ] as const;
  for (const [name, held, mayRaise, mostMax, now] of cases) {
    const raised = raiseLimits(kernel(held, mayRaise, mostMax), undefined, mostMax);
    t.strictSame(raised, { started: held, now }, name);
  }
});

t.test('reports the limits before Node raised them', async (t) => {
  const started = (soft: number | undefined) =>
    raiseLimits(kernel(limits(20_000, 20_000), true, MANY), soft, MANY).started;
  t.strictSame(started(1024), limits(1024, 20_000));
  t.strictSame(started(30_000), limits(20_000, 20_000), 'at most the hard limit');
  t.strictSame(started(undefined), limits(20_000, 20_000), 'unknown original limit');
});

t.test('reads and removes the variable of bin/shoal', async (t) => {
  const env: NodeJS.ProcessEnv = { SHOAL_STARTED_NOFILE: '1024' };
  t.equal(takeOriginalSoftLimit(env), 1024);
  t.strictSame(env, {});
  t.equal(takeOriginalSoftLimit(env), undefined);
  for (const nonsense of ['unlimited', '-1', '1e3', '99999999999'])
    t.equal(takeOriginalSoftLimit({ SHOAL_STARTED_NOFILE: nonsense }), undefined, nonsense);
});

t.test('names a limit that is too low for a busy node', async (t) => {
  const problems = (now: number) =>
    findLowLimit({ started: limits(1024, 1024), now: limits(now, now) });
  t.strictSame(problems(16_383), { limit: 16_383, wanted: 262_144 });
  t.equal(problems(16_384), undefined);
  t.equal(findLowLimit(undefined), undefined);
});
