import t from 'tap';
import type { Draft } from '../../../src/control/orchestrate/core/draft.ts';
import { findPredecessor } from '../../../src/control/orchestrate/core/serving.ts';
import type { TaskServing } from '../../../src/model/readiness.ts';
import type { TaskState } from '../../../src/model/service-model.ts';
import { type TaskOverrides, taskObject } from '../../support/tasks.ts';
import { nodeOf } from './objects.ts';

const NOW_MS = 100_000;
const LEADER = { tcp: [2181, 2888], udp: [], startupMs: 4000 };
const FOLLOWER = { ...LEADER, tcp: [2181] };
const UPDATED = { specVersion: 2, container: { env: ['VERSION=2'] } };

const replica = (serving?: TaskServing, more: TaskOverrides = {}, state: TaskState = 'running') =>
  taskObject({
    runningAtMs: 0,
    desiredState: state === 'running' ? 'running' : 'shutdown',
    status: { state, atMs: 0, message: '', ...(serving && { serving }) },
    ...more,
  });

/** Returns the predecessor for the slot of the first task. */
function find(tasks: ReturnType<typeof replica>[], service = {}, availability = 'active') {
  const node = nodeOf('a');
  const spec = { labels: {}, task: taskObject(UPDATED).spec };
  const draft = {
    nowMs: NOW_MS,
    service: { spec, specVersion: 2, endpoint: { ports: [] }, ...service },
    tasks: new Map(tasks.entries()),
    nodeOf: () => ({ ...node, spec: { ...node.spec, availability } }),
  };
  return findPredecessor(draft as unknown as Draft, tasks.slice(0, 1));
}

t.test('a port has standbys if another replica did without it', async (t) => {
  const ended = { endedAtMs: NOW_MS };
  const rows = [
    ['a follower', replica(FOLLOWER), [2888]],
    ['a replica without any listener', replica(), [2181, 2888]],
    ['a follower that was replaced first', replica(FOLLOWER, ended, 'shutdown'), [2888]],
    ['an accepted standby', replica({ ...FOLLOWER, standbyPorts: [2888] }, UPDATED), [2888]],
    ['an equal replica', replica(LEADER), undefined],
    ['one that is still starting', replica(undefined, { runningAtMs: NOW_MS - 9000 }), undefined],
    ['one that has crashed', replica(undefined, ended, 'failed'), undefined],
    ['one of the new version', replica(FOLLOWER, UPDATED), undefined],
  ] as const;
  for (const [name, other, ports] of rows)
    t.strictSame(find([replica(LEADER), other])?.standbyPorts, ports, name);
});

t.test('no port counts as a standby without a startup time', async (t) => {
  const serving = { tcp: [80], udp: [] };
  t.strictSame(find([replica(serving), replica()]), serving);
});

t.test('a drain expects the ports of the old task, and a rollback does not', async (t) => {
  const current = [replica(LEADER, UPDATED)];
  t.equal(find(current), undefined);
  t.strictSame(find(current, {}, 'drain'), LEADER);
  const rolledBack = { updateStatus: { state: 'rollback_completed' } };
  t.strictSame(find(current, rolledBack, 'drain'), LEADER, 'also after an earlier rollback');
  t.equal(find([replica(LEADER)], { updateStatus: { state: 'rollback_started' } }), undefined);
});
