import t from 'tap';
import { levelRefusal } from '../../src/control/store/core/level.ts';
import { StoreMachine } from '../../src/control/store/core/machine.ts';
import { State } from '../../src/control/store/core/state.ts';
import { SUPPORTED_LEVEL } from '../../src/model/feature-level.ts';
import { bodies } from '../control/store/core/commands.ts';
import { play, readLogs } from './golden-log.ts';

// If this fails, do not record the logs again: apply the new rule only from a new feature level on.
for (let level = 1; level <= SUPPORTED_LEVEL; level++)
  t.test(`commands of level ${level} give their recorded results`, async (t) => {
    for (const golden of readLogs(level)) {
      const { steps, snapshot } = play(StoreMachine, () =>
        golden.steps.map(({ command }) => command),
      );
      const first = steps.findIndex(({ result }, i) => result !== golden.steps[i]?.result);
      t.strictSame(steps[first], golden.steps[first], `${steps.length} commands`);
      t.equal(snapshot, golden.snapshot, 'snapshot');
    }
  });

t.test('level 1 allows exactly the commands that 0.1 applied', async (t) => {
  const applied = readLogs(1).flatMap(({ steps }) =>
    steps.filter(({ result }) => result.startsWith('changed')),
  );
  const allowed = Object.keys(bodies).filter(
    (kind) => kind !== 'cluster_level' && !levelRefusal(new State(), { kind } as never),
  );
  t.strictSame(
    [...new Set(applied.map(({ command }) => command.kind))].sort(),
    [...allowed, 'transaction'].sort(),
  );
});

t.test('each command changes rows in a log', async (t) => {
  const levels = Array.from({ length: SUPPORTED_LEVEL }, (_, i) => i + 1);
  const steps = levels.flatMap(readLogs).flatMap((log) => log.steps);
  const applied = new Set<string>(
    steps.filter(({ result }) => result.startsWith('changed')).map(({ command }) => command.kind),
  );
  t.strictSame(
    Object.keys(bodies)
      .filter((kind) => !applied.has(kind))
      .sort(),
    // These have no rows.
    ['request_record', 'state_check'],
    'record the newest level again; if random commands miss the rule, add a scene to record-logs.ts',
  );
});
