import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { findFault } from './faults.ts';
import {
  ALL_PAIRS,
  chooseStep,
  formatStep,
  listPairs,
  parseStep,
  type Step,
  shrinkSteps,
} from './plan.ts';

t.test(
  'twenty seeds of fourteen steps cover all pairs, and each step can be read back',
  async (t) => {
    const covered = new Set<string>();
    const steps: Step[] = [];
    for (let seed = 1; seed <= 20; seed++) {
      const prng = new Prng(seed);
      for (let index = 0; index < 14; index++) {
        const step = chooseStep(prng, covered, index === 0);
        if (index > 0 && step.operation === 'upgrade') t.fail('an upgrade is not the first step');
        for (const pair of listPairs(step)) covered.add(pair);
        steps.push(step);
      }
    }
    t.strictSame([...covered].sort(), ALL_PAIRS.toSorted());
    t.strictSame(steps.map(formatStep).map(parseStep), steps);
    const joined = steps
      .map(({ faults }) => faults.map(findFault).filter(({ isOutside }) => !isOutside))
      .filter((faults) => faults.length > 1);
    t.ok(joined.length > 0);
    t.notOk(
      joined.flat().some(({ failsMs, stopsTasks, isStale }) => failsMs || stopsTasks || isStale),
      'a fault that excuses requests comes alone',
    );
  },
);

t.test('a step with a slip is refused with the choices', async (t) => {
  t.throws(() => parseStep('deplyo'), /'deplyo' instead of one of upgrade, deploy,/);
  t.throws(() => parseStep('deploy+cut-link,for=8s'), /'8s' instead of a number of seconds/);
  t.throws(() => parseStep('deploy+cut-link,for=-5'), /seconds from 0 to 9999/);
  t.throws(() => parseStep('deploy,via=a,via=b'), /a setting twice/);
  t.throws(() => parseStep('drain,via=a,subject=a'), /'a' instead of one of b, c, d, e/);
});

t.test('shrinking keeps only the steps and faults that the failure needs', async (t) => {
  const steps =
    'deploy rename+cut-link+lose-issuer scale prune drain restart restore+kill-agent,interrupt=2'
      .split(' ')
      .map(parseStep);
  const fails = async (some: readonly Step[]) =>
    some.some(({ operation, faults }) => operation === 'rename' && faults.includes('cut-link'));
  const shortest = await shrinkSteps(steps, fails, () => true);
  t.strictSame(shortest, ['rename+cut-link', 'restore'].map(parseStep));
  t.strictSame(await shrinkSteps(steps, fails, () => false), steps);
});
