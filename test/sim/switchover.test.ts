import t from 'tap';
import { IS_SAMPLE } from '../support/seeds.ts';
import { FAULTS, runCase } from './shops/every-step.ts';
import { HastyOrchestrator } from './shops/hasty-orchestrator.ts';

const DAY_MS = 86_400_000;

for (const shape of ['global', 'replicated', 'pinned', 'start-first'] as const)
  for (const flaw of [undefined, 'crash', 'hang', 'missing'] as const)
    t.test(
      `${shape}, ${flaw ?? 'good'} version: a fault at any step leaves one version serving`,
      async (t) => {
        for (const [at, fault] of FAULTS.entries()) {
          const stride = IS_SAMPLE ? 3 : 1;
          let step = at % stride;
          while (runCase({ shape, flaw, fault, step })) step += stride;
          t.ok(step >= 3, `${fault} at ${step} steps`);
        }
      },
    );

for (const clockStepMs of [3 * DAY_MS, -3 * DAY_MS])
  t.test(`an update ends after a fault although the clock stepped ${clockStepMs} ms`, async (t) => {
    for (const flaw of [undefined, 'crash'] as const)
      for (const fault of ['cut', 'cut+reboot'] as const) {
        let step = 0;
        while (runCase({ shape: 'replicated', flaw, fault, step, clockStepMs })) step++;
        t.ok(step >= 3, `${flaw ?? 'good'} version, ${fault} at ${step} steps`);
      }
  });

t.test('a dropped link strands the site if a task is stopped before its download', async (t) => {
  const stranded = {
    shape: 'global',
    flaw: undefined,
    fault: 'cut',
    step: 1,
    orchestrator: HastyOrchestrator,
  } as const;
  t.throws(() => runCase(stranded), /the site runs ""/);
});
