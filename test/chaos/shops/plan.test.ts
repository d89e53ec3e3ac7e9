import t from 'tap';
import { FAULT_NAMES } from './faults.ts';
import { SERVICE_NAMES, STORES } from './names.ts';
import { planSteps, SCENE_COUNT } from './plan.ts';
import { formatStep, makeStep, parseStep } from './step.ts';

const steps = Array.from({ length: 50 }, (_, seed) => planSteps(seed + 1, SCENE_COUNT)).flat();

t.test('a seed determines its steps, and a longer run continues a shorter one', async (t) => {
  t.strictSame(planSteps(7, 12).slice(0, 3), planSteps(7, 3));
  t.equal(planSteps(7, 12).length, 12);
  t.notSame(planSteps(7, 3), planSteps(8, 3));
});

t.test('the seeds use every fault and service', async (t) => {
  t.strictSame(new Set(steps.flatMap(({ faults }) => faults)), new Set(FAULT_NAMES));
  t.strictSame(new Set(steps.map(({ service }) => service)), new Set(SERVICE_NAMES));
});

t.test(
  'the seeds restore every store, rotate a secret, and update etcd without a member',
  async (t) => {
    const restores = steps.filter(({ operation }) => operation === 'restore');
    t.strictSame(new Set(restores.map(({ service }) => service)), new Set(STORES));
    t.ok(steps.some(({ change }) => change === 'secret'));
    t.ok(steps.some(({ service, faults }) => service === 'etcd' && faults.includes('cut-power')));
  },
);

t.test('no seed combines days off with a cut', async (t) => {
  const isExcluded = ({ faults }: (typeof steps)[number]) =>
    faults.includes('days-off') && faults.length > 1;
  t.strictSame(steps.filter(isExcluded), []);
});

t.test('a printed step can be given to --steps', async (t) => {
  t.strictSame(steps.map(formatStep).map(parseStep), steps);
  t.strictSame(parseStep('idle+reboot'), makeStep({ operation: 'idle', faults: ['reboot'] }));
});

t.test('a wrong step is rejected with its cause', async (t) => {
  const cases = {
    '': /'' instead of one of release/,
    'release+flood': /'flood' instead of one of cut-link/,
    'release,colour=red': /'colour' instead of one of service/,
    'release,victim=cloud1': /'cloud1' instead of one of paris1/,
    'release,victim=spared': /needs when=end/,
    'release,service=menu,canary=berlin': /not a fleet/,
    'release,crash=late,canary=berlin,broken=paris': /needs a canary at which/,
    'release,change=secret': /till has no secret/,
    'release,service=postgres,change=secret,broken=cloud': /needs a version that works/,
    'restore,service=menu': /not a data store/,
    'idle+drain': /paris1 is not a manager/,
    'idle+drain-two,victim=cloud2': /needs the node of postgres/,
    'release,for=-1': /number of seconds/,
    'release,for=1,for=2': /has for twice/,
    'release+cut-fibre,victim=paris1': /no such link/,
    'release+cut-link,victim=cloud2': /no such link/,
  };
  for (const [text, cause] of Object.entries(cases)) t.throws(() => parseStep(text), cause);
});
