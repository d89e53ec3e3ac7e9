import t from 'tap';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import { apply } from '../../../../src/control/store/core/decide.ts';
import { change, existing } from '../../../../src/control/store/core/decision.ts';
import { State } from '../../../../src/control/store/core/state.ts';
import type { ServiceSpec } from '../../../../src/model/service-model.ts';
import type { Labels, ServiceId } from '../../../../src/model/swarm-model.ts';
import { clusterCreate } from '../../support.ts';
import { serviceSpec } from './commands.ts';

const id = 'cron'.padEnd(25, '0') as ServiceId;
const DAILY = { 'shoal.schedule': '@daily' };
const jobOf = (labels: Labels) => serviceSpec('cron', { labels, mode: { kind: 'global-job' } });

function createStore(labels: Labels = DAILY) {
  const state = new State();
  const run = (body: CommandBody, atMs = 1_000) => apply(state, { ...body, atMs });
  run(clusterCreate());
  run({ kind: 'service_create', id, spec: jobOf(labels) });
  const row = () => state.row('service', id);
  const update = (spec: ServiceSpec) =>
    ({ kind: 'service_update', id, version: row()?.version ?? 0, authFrom: 'spec', spec }) as const;
  const due = (dueMs: number, iteration = row()?.job?.iteration ?? 0) => {
    const specVersion = row()?.specVersion ?? 0;
    run({ kind: 'job_due', id, iteration, specVersion, dueMs, isSkipped: false }, dueMs);
    return row()?.job?.iteration;
  };
  return { state, run, row, update, due };
}

t.test('a due time starts one run, and leaves the version alone', async (t) => {
  const { row, due } = createStore();
  const version = row()?.version;
  t.strictSame([due(1_000), due(5_000), due(5_000), due(4_000), due(6_000, 0)], [0, 1, 1, 1, 1]);
  t.equal(due(6_000), 2);
  t.equal(row()?.version, version);
});

t.test('a user can start a run between runs, and the next due time stays', async (t) => {
  const { run, row } = createStore();
  run({ kind: 'job_run', id }, 9_000);
  t.match(row()?.job, { iteration: 1, schedule: { handledMs: 1_000, isRunning: true } });
  t.throws(() => run({ kind: 'job_run', id }), /the last run of cron has not ended/);
});

t.test('a job that loses its schedule is paused, and does not run', async (t) => {
  const { run, row, update } = createStore();
  run(update(jobOf({})));
  t.match(row(), { job: { iteration: 0 }, spec: { labels: { 'shoal.schedule': 'never' } } });
  run({ kind: 'job_run', id }, 9_000);
  t.equal(row()?.job?.iteration, 1, 'a user can start it');
});

/** Removes what the store has recorded about the job's schedule. */
function forgetSchedule(state: State): void {
  const row = existing(state, 'service', id);
  const { schedule: _, ...job } = row.job!;
  state.commit([change(state, 'service', id, { ...row, job })]);
}

t.test('a label that was stored without effect applies at the next update', async (t) => {
  const { state, run, row, update } = createStore();
  forgetSchedule(state);
  run(update(jobOf(DAILY)));
  t.match(row()?.job, { iteration: 0, schedule: { isRunning: false } });
});

t.test('a schedule goes back only over due times without a run', async (t) => {
  const { run, row, update, due } = createStore();
  const rewind = (handledMs: number) => {
    const { specVersion = 0, job } = row() ?? {};
    const iteration = job?.iteration ?? 0;
    return { kind: 'job_rewind', id, iteration, specVersion, handledMs } as const;
  };
  due(5_000);
  due(1e9);
  run(rewind(0));
  t.strictSame([due(5_000), due(6_000), due(1e9)], [2, 3, 3]);
  t.equal(row()?.job?.schedule?.skippedMs, 1e9);

  const spec = jobOf(DAILY);
  run(update({ ...spec, labels: { ...DAILY, other: '1' } }), 7_000);
  t.equal(due(1e9), 3, 'a manager with a wrong clock repeats nothing by an update');
  run(update({ ...spec, task: { ...spec.task, forceUpdate: 1 } }), 7_000);
  t.strictSame([due(6_000), due(1e9)], [3, 4], 'a forced update forgets the early runs');
});
