// What a pass of the orchestrator decides beyond the rules of one service.

import t from 'tap';
import { AGENT_RESTARTING_MESSAGE } from '../../../src/model/swarm-model.ts';
import { statusOf } from '../support.ts';
import { Leader } from './leader.ts';
import {
  ago,
  avoiding,
  buildNode,
  DOWN,
  DRAINED,
  GLOBAL,
  GLOBAL_JOB,
  JOB,
  NEEDS_DEVICE,
  NOW_MS,
  PAUSED,
  PINNED,
  PUBLISHED,
  pin,
  type Sketch,
  START_FIRST,
  task,
  UNPLUGGED,
} from './sketches.ts';

const ONLY_A = { nodes: { a: {} } };
const READY = { state: 'ready', stateMessage: '' } as const;
const decide = (sketch: Sketch) => new Leader(sketch).pass();
const findStatus = (sketch: Sketch) =>
  Leader.start(sketch)
    .groups.flat()
    .flatMap((command) => (command.kind === 'task_status' ? [command.status] : []));

t.test('a task that its node no longer suits gets the reason', async (t) => {
  const tasks = ['t@a running'];
  const status = { state: 'running', atMs: 0, message: 'task rejected by constraint enforcer' };
  t.strictSame(findStatus({ ...avoiding('a'), tasks }), [
    { ...status, error: 'assigned node no longer meets constraints', causes: ['noncompliant'] },
  ]);
  t.strictSame(findStatus({ ...NEEDS_DEVICE, nodes: { a: UNPLUGGED }, tasks }), [
    { ...status, error: 'a device of the task was unplugged', causes: ['unplugged'] },
  ]);
});

t.test('an unfinished task of a deleted node is orphaned', async (t) => {
  t.strictSame(findStatus({ tasks: ['t@gone running'] }), [
    { state: 'orphaned', atMs: NOW_MS, message: 'Task belonged to a node that has been deleted' },
  ]);
  t.strictSame(findStatus({ tasks: ['t@gone failed>shutdown'] }), []);
});

t.test('a removed service is purged after its last task', async (t) => {
  const removed = { service: { pendingDelete: true } };
  t.equal(decide({ ...removed, tasks: ['t@a running'] }), 't>remove');
  t.equal(decide({ ...removed, tasks: ['t@a shutdown>remove'] }), 'delete t, purge web');
});

t.test('a task that cannot be placed gets the reason once', async (t) => {
  const paused = { nodes: { a: PAUSED } };
  const error = 'no suitable node (1 node not available for new tasks)';
  t.equal(decide({ ...paused, tasks: ['t pending'] }), `t pending: ${error}`);
  t.equal(decide({ ...paused, tasks: [task('t pending', { error })] }), '');
  t.equal(decide({ nodes: {} }), 'create 1 running: no suitable node');
  t.equal(
    decide({ ...GLOBAL, ...paused, tasks: ['t@a pending'] }),
    't pending: 1 node not available for new tasks',
  );
  t.equal(decide({ tasks: ['t@a assigned'] }), '', 'a placed task is left alone');
});

t.test('a second attempt to place a task is checked again after 5 s', async (t) => {
  const failed = { tasks: [task('t pending', { error: 'no address' })] };
  t.equal(Leader.start(failed).waitMs, 5_000);
  t.equal(Leader.start({ tasks: ['t pending'] }).waitMs, undefined);
  t.equal(Leader.start({ ...failed, nodes: {} }).waitMs, undefined);
});

t.test(
  'a pass creates and places at most 1,000 tasks, and the next follows immediately',
  async (t) => {
    const pending = Array.from({ length: 1_001 }, (_, i) => `t.${i + 1} pending`);
    for (const tasks of [[], pending]) {
      const leader = Leader.start({ replicas: 1_001, tasks });
      t.strictSame([leader.groups.length, leader.waitMs], [1_000, 0]);
    }
  },
);

t.test('global services are placed first, then those with the fewest pending tasks', async (t) => {
  const running = ['x.1@a running', 'x.2@a running', 'x.3@a running'];
  const others = [
    { name: 'nearly', replicas: 4, tasks: running },
    { name: 'everywhere', ...GLOBAL_JOB },
  ];
  t.equal(
    decide({ ...ONLY_A, replicas: 2, others }),
    'create 0@a complete, create 4@a running, create 1@a running, create 2@a running',
  );
});

t.test('only a blocked task of the current version stops its predecessor', async (t) => {
  const limited = { ...ONLY_A, ...START_FIRST, taskSpec: { placement: { maxReplicas: 1 } } };
  const error = 'no suitable node (max replicas per node limit exceed)';
  const blocked = (text: string) => ['old@a running outdated', task(text, { error })];
  t.equal(decide({ ...limited, tasks: blocked('new pending') }), 'old>shutdown');
  const leader = Leader.start({ ...limited, tasks: blocked('new pending') });
  leader.refuse(...leader.groups.flat());
  t.equal(leader.pass(), 'new pending: refused', 'not after a refusal');
  const stopping = ['old@a running>shutdown outdated', task('new pending', { error })];
  t.equal(decide({ ...limited, tasks: stopping }), '', 'it then waits until that has ended');
  const earlier = task('new pending', { error, specVersion: 0 });
  const tasks = ['old@a running outdated', earlier, task('t.2 pending', { error })];
  t.equal(decide({ ...limited, replicas: 2, tasks }), '', 'a task of an earlier version');
});

t.test('a pinned replica waits for its predecessor without an error', async (t) => {
  const tasks = ['old@a running>shutdown', 'new pending'];
  t.equal(decide({ ...PINNED, pins: [pin(1, 'a')], tasks }), '');
});

t.test('the wait for a down node counts from when it became unreachable', async (t) => {
  const tasks = ['t@a running'];
  const waitOfNewLeader = (updatedAtMs: number) =>
    Leader.start({ tasks, nodes: { a: { ...DOWN, updatedAtMs } } }).waitMs;
  t.equal(waitOfNewLeader(ago(5_000)), 15_000);
  t.equal(waitOfNewLeader(ago(-5_000)), 20_000, 'a time in the future');
  const leader = Leader.start({ tasks });
  leader.setNode('a', { state: 'disconnected' }).pass();
  leader.nowMs = NOW_MS + 5_000;
  leader.setNode('a', DOWN).pass();
  t.equal(leader.nowMs + leader.waitMs!, NOW_MS + 20_000);
});

t.test('a drain counts from its start, whatever else changes on the node', async (t) => {
  const leader = Leader.start({ ...START_FIRST, tasks: ['t@a running'] });
  leader.setNode('a', buildNode('a', DRAINED)).setTask('new@b starting').pass();
  leader.nowMs += 60_000;
  leader.setNode('a', { address: '10.1.0.2' }).pass();
  t.equal(leader.nowMs + leader.waitMs!, NOW_MS + 300_000);
});

t.test('a new leader counts the staleness of a node from its last change', async (t) => {
  const staleSince = (updatedAtMs: number) =>
    decide({
      ...PUBLISHED,
      nodes: {
        a: {},
        b: { state: 'disconnected', stateMessage: AGENT_RESTARTING_MESSAGE, updatedAtMs },
      },
      service: { updateStatus: statusOf('updating') },
      tasks: ['t@a running outdated'],
    });
  t.strictSame([staleSince(ago(29_999)), staleSince(ago(30_000))], ['updating', 'paused']);
});

t.test(
  'a restart delay from a clock that is ahead counts from when it was first seen',
  async (t) => {
    const delay = { createdAtMs: ago(-60_000), startsAtMs: ago(-65_000) };
    const leader = Leader.start({ tasks: [task('t@a assigned>ready', delay)] });
    leader.nowMs += 3_000;
    leader.setTask(task('t@a ready>ready', delay));
    t.strictSame([leader.waitMs, leader.pass()], [2_000, 't>running']);
  },
);

t.test('a replacement is not placed on the first node of a site that returns', async (t) => {
  const leader = Leader.start({
    nodes: { a: DOWN, b: DOWN },
    tasks: ['old@a running', 'new pending'],
  });
  t.equal(leader.setNode('b', READY).pass(), '');
  t.equal(leader.waitMs, 29_980);
  t.equal(
    leader.setNode('b', DOWN).pass(),
    'new pending: no suitable node (2 nodes not available for new tasks)',
  );
});

t.test('schedules follow the wall clock', async (t) => {
  const hourly = {
    ...JOB,
    labels: { 'shoal.schedule': '0 * * * *' },
    schedule: { isRunning: false },
  };
  t.equal(decide(hourly), '');
  t.equal(new Leader(hourly, { wallMs: () => NOW_MS + 3_600_000 }).pass(), 'run +3600000');
});
