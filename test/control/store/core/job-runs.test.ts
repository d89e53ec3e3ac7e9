/** How the status of a scheduled job follows its runs, its updates and a clock that was ahead. */
import t from 'tap';
import type { JobSchedule, ServiceSpec } from '../../../../src/model/service-model.ts';
import type { Labels } from '../../../../src/model/swarm-model.ts';
import { serviceId, serviceSpec } from './commands.ts';
import { TestStore } from './test-store.ts';

const DAILY = { 'shoal.schedule': '@daily' };
const NOW_MS = 10_000_000;
const IDLE = { handledMs: NOW_MS, isRunning: false, failedRuns: 0, ranSpans: [] };
const cron = (labels: Labels = DAILY, forceUpdate = 0) =>
  serviceSpec('cron', {
    labels,
    mode: { kind: 'global-job' },
    task: { container: { image: 'host' }, forceUpdate },
  });

function begin(spec: ServiceSpec = cron()) {
  const store = new TestStore();
  store.nowMs = NOW_MS;
  const { id } = store.create(spec);
  const current = () => {
    const { specVersion, job } = store.service('cron');
    return { id, specVersion, iteration: job!.iteration };
  };
  return {
    store,
    current,
    schedule: () => store.service('cron').job?.schedule,
    setSchedule(schedule: JobSchedule) {
      const row = store.service('cron');
      store.put('service', id, { ...row, job: { ...row.job!, schedule } });
    },
    due: (dueMs: number) => store.run({ kind: 'job_due', ...current(), dueMs, isSkipped: false }),
    end: (hasFailed: boolean) =>
      store.run({ kind: 'job_end', id, iteration: current().iteration, hasFailed }),
  };
}

t.test('a new schedule is idle, and records its runs', async (t) => {
  t.strictSame(begin().schedule(), IDLE);
});

t.test('a job that gets a schedule is running if it has an unfinished task', async (t) => {
  for (const [state, isRunning] of [
    ['running', true],
    ['complete', false],
  ] as const) {
    const { store, schedule } = begin(cron({}));
    store.runTask('cron', 0, 1, 'complete');
    store.runTask('cron', 0, 2, state);
    store.update(cron());
    t.strictSame(schedule(), { ...IDLE, isRunning }, state);
  }
});

t.test('only a new calendar drops the past due times and the skipped one', async (t) => {
  const before = { ...IDLE, handledMs: 5_000, skippedMs: 5_000 };
  for (const [label, labels, expected] of [
    ['another label', { ...DAILY, other: '1' }, before],
    ['another pattern', { 'shoal.schedule': '@hourly' }, IDLE],
    ['another time zone', { ...DAILY, 'shoal.schedule.timezone': 'Asia/Tokyo' }, IDLE],
  ] as const) {
    const { store, schedule, setSchedule } = begin();
    setSchedule(before);
    store.update(cron(labels));
    t.strictSame(schedule(), expected, label);
  }
});

t.test('a forced update forgets the runs that are more than a minute ahead', async (t) => {
  const handled = (aheadMs: number): JobSchedule => ({ ...IDLE, handledMs: NOW_MS + aheadMs });
  const ran = (aheadMs: number): JobSchedule => ({ ...IDLE, ranSpans: [[0, NOW_MS + aheadMs]] });
  for (const [label, before, expected] of [
    ['a due time within the skew', handled(60_000), handled(60_000)],
    ['a due time beyond it', handled(60_001), IDLE],
    ['a run within the skew', ran(60_000), ran(60_000)],
    ['a run beyond it', ran(60_001), ran(0)],
  ] as const) {
    const { store, schedule, setSchedule } = begin();
    setSchedule(before);
    store.update(cron(DAILY, 1));
    t.strictSame(schedule(), expected, label);
  }
});

t.test('failed and replaced runs are counted until a run completes', async (t) => {
  const { store, schedule, due, end } = begin();
  const counts = () => [schedule()?.isRunning, schedule()?.failedRuns, schedule()?.replacedRuns];
  const startRun = () => due(++store.nowMs);
  startRun();
  t.strictSame(counts(), [true, 0, undefined]);
  startRun();
  startRun();
  t.strictSame(counts(), [true, 0, 2]);
  end(true);
  startRun();
  end(true);
  t.strictSame(counts(), [false, 2, 2]);
  startRun();
  store.nowMs += 500;
  end(false);
  t.strictSame(counts(), [false, 0, undefined]);
  t.equal(schedule()?.endedAtMs, store.nowMs);
});

t.test("the leader's commands apply only to the job's current spec and run", async (t) => {
  const { store, current, due, end } = begin();
  const plain = store.create(serviceSpec('web'));
  const once = store.create({ ...cron({}), name: 'once' });
  due(NOW_MS + 1);
  const now = current();
  const commandsFor = (target: typeof now) =>
    [
      { kind: 'job_due', ...target, dueMs: NOW_MS + 2, isSkipped: false },
      { kind: 'job_rewind', ...target, handledMs: 0 },
      { kind: 'job_end', id: target.id, iteration: target.iteration, hasFailed: true },
    ] as const;
  for (const [label, commands] of [
    ['a purged service', commandsFor({ ...now, id: serviceId(1) })],
    ['no job', commandsFor({ id: plain.id, specVersion: plain.specVersion, iteration: 0 })],
    ['no schedule', commandsFor({ id: once.id, specVersion: once.specVersion, iteration: 0 })],
    ['an earlier run', commandsFor({ ...now, iteration: 0 })],
    ['an earlier spec', commandsFor({ ...now, specVersion: 1 }).slice(0, 2)],
  ] as const)
    for (const command of commands) {
      const { id, changes } = store.run(command);
      t.strictSame([id, changes], [command.id, []], `${command.kind}: ${label}`);
    }
  t.strictSame([end(true).changes.length, end(true).changes.length], [1, 0], 'a run ends once');
});

t.test('a rewind only goes back', async (t) => {
  const { store, current } = begin();
  const counts = [1, 0, -1].map(
    (byMs) =>
      store.run({ kind: 'job_rewind', ...current(), handledMs: NOW_MS + byMs }).changes.length,
  );
  t.strictSame(counts, [0, 0, 1]);
});

t.test('a user can run only a job that exists', async (t) => {
  const { store, current } = begin();
  const removed = current().id;
  store.remove('cron');
  for (const id of [removed, serviceId(1)])
    t.throws(() => store.run({ kind: 'job_run', id }), { code: 'SWARM_NOT_FOUND' });
  const { id } = store.create(serviceSpec('web'));
  t.throws(() => store.run({ kind: 'job_run', id }), /^service web is no job with a schedule/);
});
