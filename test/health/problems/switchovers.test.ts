import t from 'tap';
import { buildOverview, findProblems } from '../../../src/features/problems.ts';
import { evaluateHealth, type ServiceFacts } from '../../../src/health/problems/index.ts';
import { buildTables, isSettled } from '../../../src/health/status/tables.ts';
import type { ServiceObject, TaskObject } from '../../../src/model/service-model.ts';
import type { BehindReplica } from '../../../src/model/updates/behind.ts';
import { taskId } from '../../support/tasks.ts';
import { ago, makeFacts, makeService, makeTask } from './facts.ts';

function inspect(service: ServiceFacts) {
  const facts = makeFacts({}, { services: [service] });
  return buildOverview(facts, findProblems(facts).problems);
}
const codesOf = (...tasks: TaskObject[]) =>
  inspect(makeService(tasks)).problems.map(({ code }) => code);

const OUTDATED = { specVersion: 0 };
const EXIT = { error: 'task: non-zero exit (3)' };
const HOUR = 3600;
const switching = (stage: 'prepare' | 'switch') =>
  ({
    desiredState: stage === 'prepare' ? 'ready' : 'running',
    switchover: {
      from: taskId('old'),
      nodeId: 'n1' as never,
      order: 'stop-first',
      stage,
      monitorMs: 5000,
    },
  }) as const;
const suspended = (state: 'accepted' | 'starting', seconds: number, specVersion = 0) =>
  makeTask('running', 9 * HOUR, {
    specVersion,
    status: { state, atMs: ago(seconds), message: '', suspensions: 1 },
  });
const downloading = makeTask('preparing', HOUR, switching('prepare'));

t.test('a long download beside a serving task is no problem', async (t) => {
  t.strictSame(codesOf(makeTask('running', 9 * HOUR, OUTDATED), downloading), []);
});

t.test('the gap of a switchover begins with the suspension', async (t) => {
  const starting = makeTask('starting', HOUR, switching('switch'));
  t.strictSame(codesOf(suspended('accepted', 2), starting), []);
  t.strictSame(codesOf(suspended('accepted', 60), starting), ['tasks_missing']);
  const failed = makeTask('failed', HOUR, { ...EXIT, specVersion: 2, endedAtMs: ago(3) });
  t.strictSame(codesOf(suspended('starting', 2, 1), failed), []);
});

t.test('a replica that keeps its version can crash in a loop', async (t) => {
  const failures = [12, 6].map((seconds) => makeTask('failed', seconds, { ...EXIT, ...OUTDATED }));
  const next = makeTask('ready', 2, { ...OUTDATED, desiredState: 'ready' });
  t.strictSame(codesOf(...failures, next, downloading), ['tasks_crashing']);
  t.strictSame(codesOf(...failures, makeTask('starting', 2)), [], 'the update has replaced it');
});

t.test('an offline replica is named, and one that was rolled back is a warning', async (t) => {
  const withBehind = (more: Pick<BehindReplica, 'reason' | 'detail'>) =>
    inspect({
      ...makeService([makeTask('running', HOUR, OUTDATED)]),
      behind: [{ node: 'node4', nodeId: 'n4', slot: 1, ...more }],
    });
  const offline = withBehind({ reason: 'offline' });
  t.equal(evaluateHealth(offline), 'healthy');
  t.ok(offline.services.every(isSettled));
  t.match(JSON.stringify(buildTables(offline)), 'running, outdated on node4 (offline)');
  t.notOk(withBehind({ reason: 'preparing' }).services.every(isSettled));
  t.match(withBehind({ reason: 'rolled-back', detail: 'exit 3' }).problems, [
    {
      code: 'update_rolled_back',
      severity: 'warning',
      summary: 'the new version of web failed on node4, and was rolled back only there',
      evidence: ['node4: exit 3'],
      remedy: /run 'shoal service update web' to try again$/,
    },
  ]);
});

t.test('an update whose verdict is `completed` is not paused', async (t) => {
  const withVerdict = (state: 'completed' | 'paused') =>
    inspect(
      makeService([makeTask('running', HOUR)], 1, {
        updateStatus: { state: 'paused', message: '', verdict: { state } },
      }),
    );
  t.strictSame(withVerdict('completed').problems, []);
  t.equal(withVerdict('completed').services[0]?.update, 'completed');
  t.match(withVerdict('paused').problems, [{ code: 'update_paused' }]);
});

t.test('the remedy of a refused rollback is not the same rollback', async (t) => {
  const finding = { cause: 'rollback-refused', evidence: 'the port is taken' } as const;
  const failures = [12, 6].map((seconds) => makeTask('failed', seconds, EXIT));
  for (const tasks of [[makeTask('running', HOUR)], [...failures, makeTask('ready', 2)]]) {
    const { spec } = makeService([]).stored as ServiceObject;
    const { problems } = inspect(
      makeService(tasks, 1, {
        previousSpec: { ...spec, task: { container: { image: 'old' } } },
        updateStatus: { state: 'paused', message: '', verdict: { state: 'paused', finding } },
      }),
    );
    t.equal(problems.length, 1);
    t.notMatch(problems[0]?.remedy, 'service rollback');
  }
});

t.test('a service has not settled while a task waits to leave a drained node', async (t) => {
  const old = makeTask('running', HOUR, { id: taskId('old'), nodeId: 'n1' as never });
  for (const availability of ['active', 'drain'] as const) {
    const base = makeFacts({}, { services: [makeService([old, downloading])] });
    const facts = { ...base, nodes: base.nodes.map((node) => ({ ...node, availability })) };
    t.equal(isSettled(buildOverview(facts, []).services[0]!), availability === 'active');
  }
});
