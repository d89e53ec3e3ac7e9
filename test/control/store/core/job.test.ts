import t from 'tap';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import { apply } from '../../../../src/control/store/core/decide.ts';
import { levelRefusal } from '../../../../src/control/store/core/level.ts';
import { State } from '../../../../src/control/store/core/state.ts';
import type { ServiceSpec } from '../../../../src/model/service-model.ts';
import type { Labels, ServiceId } from '../../../../src/model/swarm-model.ts';
import { clusterCreate } from '../../support.ts';
import { serviceSpec } from './commands.ts';

const id = 'cron'.padEnd(25, '0') as ServiceId;
const DAILY = { 'shoal.schedule': '@daily' };
const jobOf = (labels: Labels) => serviceSpec('cron', { labels, mode: { kind: 'global-job' } });

function createStore(level: number, labels: Labels = DAILY) {
  const state = new State();
  const run = (body: CommandBody, atMs = 1_000) => apply(state, { ...body, atMs });
  run(clusterCreate());
  run({ kind: 'cluster_level', level });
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
  const { row, due } = createStore(7);
  const version = row()?.version;
  t.strictSame([due(1_000), due(5_000), due(5_000), due(4_000), due(6_000, 0)], [0, 1, 1, 1, 1]);
  t.equal(due(6_000), 2);
  t.equal(row()?.version, version);
});

t.test('a user can start a run between runs, and the next due time stays', async (t) => {
  const { run, row, update } = createStore(7);
  run({ kind: 'job_run', id }, 9_000);
  t.match(row()?.job, { iteration: 1, schedule: { handledMs: 1_000, isRunning: true } });
  t.throws(() => run({ kind: 'job_run', id }), /the last run of cron has not ended/);
  run(update(jobOf({})));
  t.strictSame(row()?.job, { iteration: 2, lastExecutionMs: 1_000 }, 'an ordinary job runs');
  t.throws(() => run({ kind: 'job_run', id }), /no job with a schedule/);
});

t.test('an update forgets the due time of a clock that was far ahead', async (t) => {
  const { run, row, update, due } = createStore(7);
  due(5_000);
  run(update(jobOf({ 'shoal.schedule': '@hourly' })), 4_000);
  t.equal(row()?.job?.schedule?.handledMs, 5_000, 'but not that of a small skew');
  due(1e12);
  run(update(jobOf(DAILY)), 7_000);
  t.equal(row()?.job?.schedule?.handledMs, 7_000);
});

t.test('below its level a label is refused, unless an older release has stored it', async (t) => {
  const { state, run, row, update } = createStore(6);
  const refusal = (body: CommandBody) => levelRefusal(state, body)?.message;
  const text = /^label shoal.schedule needs feature level 7, and the swarm has level 6/;
  t.match(refusal({ kind: 'service_create', id: 'x' as ServiceId, spec: jobOf(DAILY) }), text);
  t.match(refusal(update(jobOf({ 'shoal.schedule': '@hourly' }))), text);
  t.equal(refusal(update(jobOf({ ...DAILY, other: '1' }))), undefined);
  t.equal(refusal(update(jobOf({}))), undefined);
  run(update(jobOf(DAILY)));
  t.strictSame(row()?.job, { iteration: 1, lastExecutionMs: 1_000 }, 'the old rule applies');
  run({ kind: 'cluster_level', level: 7 });
  run(update(jobOf(DAILY)));
  t.match(row()?.job, { iteration: 1, schedule: { isRunning: false } });
});

t.test('a schedule goes back only over due times without a run', async (t) => {
  const { state, run, row, update, due } = createStore(7);
  const rewind = (handledMs: number) => {
    const { specVersion = 0, job } = row() ?? {};
    const iteration = job?.iteration ?? 0;
    return { kind: 'job_rewind', id, iteration, specVersion, handledMs } as const;
  };
  due(5_000);
  t.match(levelRefusal(state, rewind(0))?.message, /needs feature level 9/);
  run({ kind: 'cluster_level', level: 9 });
  run(rewind(0));
  t.equal(row()?.job?.schedule?.handledMs, 5_000, 'its earlier runs are not recorded yet');
  due(1e9);
  run(rewind(0));
  t.strictSame([due(3_000), due(5_000), due(6_000), due(1e9)], [2, 2, 3, 3]);
  t.equal(row()?.job?.schedule?.skippedMs, 1e9);

  const spec = jobOf(DAILY);
  run(update({ ...spec, labels: { ...DAILY, other: '1' } }), 7_000);
  t.equal(due(1e9), 3, 'a manager with a wrong clock repeats nothing by an update');
  run(update({ ...spec, task: { ...spec.task, forceUpdate: 1 } }), 7_000);
  t.strictSame([due(6_000), due(1e9)], [3, 4], 'a forced update forgets the early runs');
});
