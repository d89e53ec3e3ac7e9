// When the orchestrator makes a pass, and which services it reconciles in it.

import t from 'tap';
import type { OrchestrateCommand } from '../../../src/control/orchestrate/core/view.ts';
import type { UpdateState } from '../../../src/model/service-model.ts';
import {
  AGENT_RESTARTING_MESSAGE,
  type NodeObject,
  type ServiceId,
  type TaskId,
} from '../../../src/model/swarm-model.ts';
import { statusOf } from '../support.ts';
import { Leader } from './leader.ts';
import {
  avoiding,
  buildNode,
  buildService,
  buildTask,
  DOWN,
  GLOBAL,
  JOB,
  NOW_MS,
  type NodeSketch,
  type ServiceSketch,
  type Sketch,
  type TaskSketch,
  task,
} from './sketches.ts';

const STEADY = { tasks: ['t@a running'] };
const READY = { state: 'ready', stateMessage: '' } as const;
const inState = (state: UpdateState) => ({ service: { updateStatus: statusOf(state) } });
const service = (name: string, rest: string, more: ServiceSketch = {}) => ({
  name,
  tasks: [`${name}${rest}`],
  ...more,
});
/** A service whose task fits nowhere, and has been told so. */
const STUCK = {
  name: 'stuck',
  taskSpec: { placement: { platforms: [{ os: 'windows' }] } },
  tasks: [task('stuck pending', { error: 'no suitable node (unsupported platform on 2 nodes)' })],
};

t.test('a new leader reconciles all services immediately, and then rests', async (t) => {
  const leader = new Leader({ ...STEADY, others: [{ name: 'idle', replicas: 0 }] });
  t.equal(leader.waitMs, 0);
  t.equal(leader.visit(), 'idle,web');
  t.equal(leader.waitMs, undefined);
  t.equal(leader.notify({ table: 'cluster' }).visit(), 'idle,web', "the swarm's settings");
  t.equal(leader.setService('idle', {}).visit(), 'idle');
  t.equal(leader.setService('idle', undefined).visit(), '');
});

t.test('changes within 20 ms are handled in one pass', async (t) => {
  const leader = Leader.start(STEADY);
  t.equal(leader.notify({ table: 'pin' }).waitMs, 20);
  leader.nowMs += 19;
  leader.core.step({ kind: 'timeout' }, leader.nowMs);
  t.equal(leader.waitMs, 1, 'an early timeout does not cancel the pass');
  t.equal(leader.setService('web', {}).waitMs, 1, 'nor does a change postpone it');
});

t.test('no pass begins while commands are in flight', async (t) => {
  const leader = new Leader({});
  const countGroups = () => {
    leader.core.step({ kind: 'timeout' }, leader.nowMs);
    return leader.core.takeReady().groups.length;
  };
  t.equal(countGroups(), 1);
  t.equal(leader.setService('web', {}).waitMs, undefined);
  t.equal(countGroups(), 0);
  leader.core.step({ kind: 'settled', refused: [] }, leader.nowMs);
  t.equal(leader.waitMs, 20);
});

t.test('each service is reconciled at its own time', async (t) => {
  const delayed = (name: string, ms: number) => ({
    name,
    tasks: [task(`${name}@a ready>ready`, { createdAtMs: NOW_MS, startsAtMs: NOW_MS + ms })],
  });
  const leader = Leader.start({ ...delayed('late', 9_000), others: [delayed('early', 4_000)] });
  t.strictSame([leader.waitMs, leader.visit()], [4_000, 'early']);
  t.strictSame([leader.waitMs, leader.visit()], [5_000, 'late']);
});

t.test("only a task's change that a rule depends on reconciles its service", async (t) => {
  const site = { labels: { 'shoal.http.host': 'a.example' } };
  const serving = task('t@a running', { serving: { tcp: [], udp: [], httpPort: 3000 } });
  const standby = { nodes: { a: {}, b: DOWN }, labels: { 'shoal.replace-after': '0' } };
  const rows: [string, TaskSketch, boolean, Sketch?][] = [
    ['t@a running', 't@a running>shutdown', true],
    ['t assigned', 't@a assigned', true],
    ['t@a running', 't@a failed', true],
    ['t@a failed', 't@a failed', false],
    ['t@a running', 'new.2@a assigned', true],
    ['t@a running', serving, true, site],
    ['t@a running', serving, false],
    ['t@a running', 't@a running', false, { ...site, ...inState('paused') }],
    ['t@a preparing', 't@a ready', false],
    ['t@a preparing', 't@a ready', true, JOB],
    ['t@a ready', 't@a starting', false, inState('paused')],
    ['t@a starting', 't@a running', false],
    ['t@a starting', 't@a running', false, inState('rollback_completed')],
    ['t@a starting', 't@a running', true, inState('paused')],
    ['t@a assigned', 't@a preparing', false, standby],
    ['t@a preparing', 't@a ready', true, standby],
  ];
  for (const [before, after, isReconciled, sketch] of rows) {
    const tasks = sketch === standby ? ['old@b running', before] : [before];
    const name = JSON.stringify([before, after, sketch]);
    t.equal(Leader.start({ ...sketch, tasks }).setTask(after).waitMs === 20, isReconciled, name);
  }
  t.equal(Leader.start(STEADY).deleteTask('t').visit(), 'web', 'a deleted task');
});

t.test("a node's change reconciles the services that it can affect", async (t) => {
  const start = (a: NodeSketch = {}) =>
    Leader.start({
      ...STEADY,
      nodes: { a, b: {} },
      others: [
        service('global', '@b running', GLOBAL),
        service('history', '@a shutdown>shutdown'),
        service('other', '@b running'),
        service('updating', '@b running', inState('updating')),
      ],
    });
  const { spec, description } = buildNode('a');
  const all = 'global,history,web';
  const rows: [Partial<NodeObject> | undefined, string][] = [
    [{ version: 2, description }, ''],
    [{ state: 'disconnected' }, 'global'],
    [{ state: 'disconnected', stateMessage: AGENT_RESTARTING_MESSAGE }, 'global,updating'],
    [{ stateMessage: 'changed' }, 'global'],
    [DOWN, all],
    [undefined, all],
    [{ spec: { ...spec, labels: { zone: 'x' } } }, all],
    [{ address: '10.1.0.2' }, all],
    [{ observedRole: 'manager' }, all],
    [{ description: { ...description, nanoCpus: 1 } }, all],
  ];
  for (const [fields, expected] of rows)
    t.equal(start().setNode('a', fields).visit(), expected, JSON.stringify(fields));
  t.equal(start(DOWN).setNode('a', READY).visit(), 'global,web', 'a return');
});

t.test('an unplaced task is tried again only when room may have appeared', async (t) => {
  const isRetried = (act: (leader: Leader) => Leader) => {
    const tasks = ['past@a failed>shutdown', 't@a starting'];
    return act(Leader.start({ tasks, others: [STUCK] }))
      .visit()
      .includes('stuck');
  };
  t.ok(isRetried((leader) => leader.notify({ table: 'pin' })));
  t.ok(isRetried((leader) => leader.setNode('b', { stateMessage: 'changed' })));
  t.ok(isRetried((leader) => leader.setService('web', { spec: buildService().spec })));
  t.ok(isRetried((leader) => leader.setTask('t@a failed')));
  t.ok(isRetried((leader) => leader.deleteTask('t')));
  t.ok(isRetried((leader) => leader.setTask('new.2 pending')));
  t.notOk(isRetried((leader) => leader.setService('web', { version: 2 })));
  t.notOk(isRetried((leader) => leader.setTask('t@a starting>shutdown')));
  t.notOk(isRetried((leader) => leader.deleteTask('past')));
  const leader = Leader.start({ ...STEADY, others: [STUCK] });
  t.equal(leader.setTask('stuck pending', 'stuck').waitMs, undefined, 'its own status');
  leader.setTask('stuck@a assigned', 'stuck').pass();
  t.equal(leader.notify({ table: 'pin' }).visit(), '', 'once it is placed');
});

t.test('a refused command reconciles its service again', async (t) => {
  const id = 'db' as ServiceId;
  const created = buildTask('new pending', buildService({ name: 'db' }));
  const rows: [OrchestrateCommand, string][] = [
    [{ kind: 'task_create', task: created }, 'db'],
    [{ kind: 'service_purge', id }, 'db'],
    [{ kind: 'job_end', id, iteration: 1, hasFailed: false }, 'db'],
    [{ kind: 'task_remove', id: 't' as TaskId }, 'web'],
    [{ kind: 'task_remove', id: 'deleted' as TaskId }, ''],
  ];
  for (const [command, expected] of rows) {
    const leader = Leader.start({ ...STEADY, others: [{ name: 'db', replicas: 0 }] });
    leader.refuse(command);
    t.equal(leader.visit(), expected, command.kind);
  }
});

t.test('after a refusal, pending tasks show its reason for 5 s', async (t) => {
  const leader = Leader.start({ tasks: ['t pending'] });
  leader.refuse(...leader.groups.flat());
  t.equal(leader.pass(), 't pending: refused');
  t.equal(leader.waitMs, 4_980);
  t.equal(leader.pass(), 'assign t@a');
  t.equal(leader.waitMs, undefined);
});

t.test('a refusal does not postpone an earlier timer of the service', async (t) => {
  const delay = { createdAtMs: NOW_MS, startsAtMs: NOW_MS + 1_000 };
  const leader = Leader.start({ tasks: [task('t@a ready>ready', delay)] });
  leader.refuse({ kind: 'service_purge', id: 'web' as ServiceId });
  leader.pass();
  t.equal(leader.waitMs, 980);
});

t.test('a refusal does not lose the finding that a task must leave its node', async (t) => {
  const leader = Leader.start({ ...STEADY, ...avoiding('a') });
  leader.refuse(...leader.groups.flat());
  t.match(leader.pass(), /t>shutdown/);
});

/** The loss of node `a` replaces this many tasks of `big`, and then affects `x` and `y`. */
function startCrowded(count: number, web: Sketch = {}): Leader {
  const tasks = Array.from({ length: count }, (_, i) => `big.${i + 1}@a starting`);
  const history = ['x', 'y'].map((name) => service(name, '@a running>remove', { replicas: 0 }));
  const big = { name: 'big', replicas: count, tasks };
  return Leader.start({ replicas: 0, ...web, others: [big, ...history] });
}

t.test('after a node has changed, a burst of work is followed by pauses of 100 ms', async (t) => {
  // 0.9 ms for the service and 2.7 ms for each of 518 tasks leave 0.5 ms of the 1,400.
  const leader = startCrowded(518).setNode('a', undefined);
  t.equal(leader.visit(), 'big,x');
  t.equal(leader.waitMs, 100);
  t.equal(leader.visit(), 'y');
});

t.test('for a minute after its return, the leftovers of a node are paced too', async (t) => {
  const isPaced = (sinceMs: number, report: string, before: NodeSketch = DOWN) => {
    const leader = startCrowded(540, {
      nodes: { a: {}, b: before, c: {} },
      replicas: 1,
      tasks: ['left.2@b running>remove', 't@b running'],
    });
    leader.setNode('b', READY).pass();
    leader.nowMs = NOW_MS + sinceMs - 20;
    leader.setNode('a', undefined).pass();
    return !leader.setTask(report).visit().includes('web');
  };
  const stopped = 'left.2@b shutdown>remove';
  t.ok(isPaced(59_999, stopped));
  t.notOk(isPaced(60_000, stopped));
  t.notOk(isPaced(1_000, 't@b failed'), 'a crash');
  t.notOk(isPaced(1_000, stopped, { state: 'disconnected' }), 'a node that was not down');
});

t.test('the end of a wait for a down node is paced, and other timers are not', async (t) => {
  const visitAtTimer = (web: Sketch) => {
    const leader = startCrowded(560, { replicas: 1, ...web });
    leader.nowMs += leader.waitMs! - 30;
    leader.setNode('a', undefined).pass();
    return leader.visit();
  };
  const nodes = { a: {}, b: { ...DOWN, updatedAtMs: NOW_MS }, c: {} };
  t.equal(visitAtTimer({ nodes, tasks: ['t@b running'] }), '');
  const delay = { createdAtMs: NOW_MS, startsAtMs: NOW_MS + 5_000 };
  t.equal(visitAtTimer({ nodes, tasks: [task('t@c ready>ready', delay)] }), 'web');
});
