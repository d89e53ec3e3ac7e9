/** Follows crashes at long intervals from the store's tasks and history through the real rules to the messages. */
import t from 'tap';
import { buildOverview, findProblems } from '../../../src/features/problems.ts';
import { readHistory } from '../../../src/health/problems/core/history-facts.ts';
import { evaluateHealth, type Facts } from '../../../src/health/problems/index.ts';
import type { HistoryItem } from '../../../src/model/history.ts';
import { type TaskObject, taskName } from '../../../src/model/service-model.ts';
import { writeReason } from '../../../src/model/task-reasons.ts';
import { ago, makeFacts, makeService, makeTask } from '../../health/problems/facts.ts';
import { Leader } from './leader.ts';

const EXIT = 'task: non-zero exit (1)';
const OOM = 'task: non-zero exit (137): out of memory';
const DAY = 24 * 60;

/** Times are minutes before `NOW_MS`. The task has run for a second. */
const ended = (minutes: number, error = EXIT, more = {}) =>
  makeTask('failed', 60 * minutes + 1, { error, serviceName: 'web', ...more });
const crashes = (minutes: number[], error = EXIT, more = {}) =>
  minutes.map((one) => ended(one, error, more));

const entry = (minutes: number, more: Partial<HistoryItem>) =>
  ({ atMs: ago(60 * minutes), id: '', name: '', kind: '', ...more }) as HistoryItem;
const record = (task: TaskObject) =>
  entry(0, {
    objectKind: 'task',
    id: task.id,
    name: taskName(task),
    atMs: task.endedAtMs ?? 0,
    note: writeReason('taskNote', { state: task.status.state, error: task.status.error ?? '' }),
  });

/** @param past Oldest first. `kept` of them are left by the task history limit, beside a running successor. */
function swarm(
  past: TaskObject[],
  { kept = 4, changed = 9 * DAY, others = [] as HistoryItem[], next = {} } = {},
): Facts {
  const startMs = (past.at(-1)?.endedAtMs ?? ago(0)) + 5000;
  const running = makeTask('running', (ago(0) - startMs) / 1000, { serviceName: 'web', ...next });
  const tasks = [...past.slice(Math.max(0, past.length - kept)), running];
  const recorded = past.filter(({ status }) => ['failed', 'rejected'].includes(status.state));
  const { taskFailures, disruptionsMs } = readHistory([...recorded.map(record), ...others]);
  const services = [makeService(tasks, 1, { updatedAtMs: ago(60 * changed) })];
  return makeFacts({}, { services, taskFailures, disruptionsMs });
}

const find = (facts: Facts) =>
  findProblems(facts).problems.find(({ code }) => code === 'tasks_unstable');
const isListed = (...args: Parameters<typeof swarm>) => find(swarm(...args)) !== undefined;
const HOURLY = [150, 90, 30];

t.test('a database that is killed for memory every hour is one alert', async (t) => {
  for (const kept of [4, 0]) {
    const leader = new Leader();
    const past: TaskObject[] = [];
    for (let hour = 0; hour < 6; hour++) {
      past.push(ended(-60 * hour, OOM));
      leader.run(60, swarm(past, { kept }));
      t.strictSame(leader.events, hour === 0 ? [] : ['+tasks_unstable web'], `hour ${hour}`);
      if (hour === 3) leader.elect();
    }
    t.match(leader.messages[0]?.firing[0], {
      severity: 'warning',
      summary: `web crashes from time to time: ${OOM}`,
      remedy: /^free memory on the node/,
    });
    const updated = swarm([], { changed: -360 });
    t.strictSame(leader.run(5, updated).events, ['+tasks_unstable web', '-tasks_unstable web']);
  }
});

t.test('the problem counts the crashes, and leaves the swarm healthy', async (t) => {
  const facts = swarm(crashes(HOURLY));
  t.has(find(facts), { sinceMs: ago(150 * 60), nodes: ['node4'] });
  t.strictSame(find(facts)?.evidence, [
    'web.1 has crashed 3 times in 2 h, most recently 30 min ago',
  ]);
  t.equal(evaluateHealth(buildOverview(facts, findProblems(facts).problems)), 'healthy');
});

t.test('it takes three crashes, or two for lack of memory', async (t) => {
  t.notOk(isListed(crashes([30], OOM)));
  t.ok(isListed(crashes([90, 30], OOM)));
  t.notOk(isListed([ended(90), ended(30, OOM)]));
  t.notOk(isListed(crashes([90, 30])), 'a task and its record are one crash');
  t.ok(isListed(crashes(HOURLY)));
});

t.test('failures in quick succession are one crash, with the cause of the first', async (t) => {
  t.notOk(isListed(crashes([50, 40, 30], OOM)));
  t.ok(isListed(crashes([52, 41, 30])));
  const past = [ended(90, OOM), ended(89), ended(30, OOM), ended(29)];
  t.match(find(swarm(past)), { summary: /out of memory$/, evidence: [/ 2 times/] });
  t.match(find(swarm([ended(150), ended(90, OOM), ended(30)])), { summary: /out of memory$/ });
  t.match(find(swarm([...crashes([150, 90]), ended(30, 'last')])), { summary: /: last$/ });
});

t.test('a series lasts while its crashes are at most 26 hours apart', async (t) => {
  const gap = 26 * 60;
  t.ok(isListed(crashes([3 * gap, 2 * gap, gap])));
  t.notOk(isListed(crashes([3 * gap, 2 * gap, gap + 1])), 'it has ended');
  t.notOk(isListed(crashes([3 * gap + 1, 2 * gap, gap])), 'the first crash is isolated');
  t.notOk(isListed(crashes([-9 * DAY, -9 * DAY - 60], OOM)), 'a clock was far ahead');
});

t.test('only crashes of the present spec count', async (t) => {
  const outdated = crashes(HOURLY, OOM, { specVersion: 2 });
  for (const kept of [4, 0]) t.notOk(isListed(outdated, { kept, changed: 20 }));
  t.ok(isListed(crashes(HOURLY), { changed: 20 }), 'scaling replaces no task');
});

t.test('jobs, workers and stopped tasks do not crash', async (t) => {
  const job = { jobIteration: 0 };
  t.notOk(isListed(crashes(HOURLY, OOM, job), { next: job }));
  const as = (state: 'complete' | 'shutdown' | 'rejected', minutes: number, more = {}) =>
    makeTask(state, 60 * minutes, { serviceName: 'web', ...more });
  for (const state of ['complete', 'shutdown', 'rejected'] as const)
    for (const kept of [4, 0])
      t.notOk(
        isListed(
          HOURLY.map((minutes) => as(state, minutes)),
          { kept },
        ),
        state,
      );
  t.notOk(isListed([...crashes([150, 90]), as('complete', 60), ended(30)]), 'a run has worked');
  const stopped = as('complete', 60, { error: writeReason('engineRestarted') });
  t.ok(isListed([...crashes([150, 90]), stopped, ended(30)]), 'its engine has ended that run');
  t.ok(isListed([...crashes([150, 90]), as('shutdown', 60), ended(30)]), 'a drain is no repair');
});

t.test('reboots and restarts of the engine are no crashes', async (t) => {
  for (const cause of [
    'hostShutDown',
    'supervisorKilled',
    'engineStopped',
    'engineRestarted',
  ] as const) {
    const error = writeReason('exit', { exitCode: 137, cause: `: ${writeReason(cause)}` });
    t.equal(find({ ...swarm(crashes(HOURLY, error)), disruptionsMs: [] }), undefined, cause);
  }
});

t.test('a crash that follows a disruption counts only for lack of memory', async (t) => {
  const node = (before: string, after: string) => ({
    objectKind: 'node',
    note: writeReason('nodeNote', { before, after }),
  });
  const { atMs: _, ...reboot } = record(
    ended(0, writeReason('hostShutDown'), { serviceName: 'db' }),
  );
  const isCounted = (what: Partial<HistoryItem>, before = 2, error = EXIT) =>
    isListed(crashes(HOURLY, error), { others: HOURLY.map((at) => entry(at + before, what)) });
  for (const disruption of [
    { kind: 'service_update', fields: ['image'] },
    { objectKind: 'node', fields: ['availability'] },
    node('ready', 'down (heartbeat failure)'),
    node('down', 'ready'),
    reboot,
  ]) {
    const name = JSON.stringify(disruption);
    t.strictSame(
      [-2, -1, 5, 6].map((before) => isCounted(disruption, before)),
      [true, false, false, true],
      name,
    );
    t.ok(isCounted(disruption, 2, OOM), name);
  }
  t.ok(isCounted({ kind: 'service_update', fields: [] }), 'a deployment without a change');
  t.ok(isCounted({ objectKind: 'node', fields: ['labels'] }));
  t.ok(isCounted(node('unknown', 'ready')), 'an election');
});

t.test('each replica has its own count', async (t) => {
  const replicas = (minutesBySlot: number[][], last: 'running' | 'shutdown' = 'running') => {
    const tasks = minutesBySlot.flatMap((minutes, at) => [
      ...crashes(minutes, EXIT, { slot: at + 1 }),
      makeTask(last, 600, { serviceName: 'web', slot: at + 1 }),
    ]);
    return makeFacts({}, { services: [makeService(tasks, minutesBySlot.length)] });
  };
  t.equal(find(replicas([[150], [90], [30]])), undefined);
  t.strictSame(find(replicas([HOURLY, [140, 80, 20], [30]]))?.evidence, [
    'web.2 has crashed 3 times in 2 h, most recently 20 min ago',
    'the same goes for 1 other replica',
  ]);
  t.equal(find(replicas([HOURLY], 'shutdown')), undefined, 'the replica is not meant to run');
  const facts = replicas([HOURLY]);
  const services = facts.services.map((one) => ({ ...one, stored: undefined }));
  t.equal(find({ ...facts, services }), undefined, 'a worker node does not judge');
});
