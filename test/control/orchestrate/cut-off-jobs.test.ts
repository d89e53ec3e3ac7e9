import t from 'tap';
import { Orchestrator } from '../../../src/control/orchestrate/core/orchestrator.ts';
import type { RestartPolicy, ServiceMode } from '../../../src/model/service-model.ts';
import type { Labels, NodeId, ServiceId } from '../../../src/model/swarm-model.ts';
import { ClusterWorld } from '../../sim/cluster/world.ts';
import { nodeOf } from './objects.ts';

const ID = 'jobx'.padEnd(25, '0') as ServiceId;
const A = 'a' as NodeId;
const ONE: ServiceMode = { kind: 'replicated-job', maxConcurrent: 1, totalCompletions: 1 };
/** It is due at the seconds 20, 80 and so on. */
const SCHEDULED = { 'shoal.schedule': '* * * * *' };

/** A task of the job runs for 100 s on `a`, which is cut off at second 30. `b` joins just before. */
function play(labels: Labels, mode: ServiceMode, condition: RestartPolicy['condition'] & string) {
  const world = new ClusterWorld(1, {
    orchestrator: Orchestrator,
    conditions: {
      timing: { stepMs: [1_000, 1_000], stopMs: [50, 50], runMs: [100_000, 100_000] },
      delayMs: [1, 1],
      lossChance: 0,
      repeatChance: 0,
      commitMs: [1, 1],
      detectionMs: [1_000, 1_000],
      electionMs: [300, 300],
      skewMs: 0,
    },
  });
  const at = (seconds: number, act: () => void) => world.time.at(seconds * 1_000, act);
  world.changeLeader(1);
  const node = world.addNode(nodeOf('a'));
  const task = { container: { image: 'job:1' }, restart: { condition } };
  world.commit(() => [
    { kind: 'service_create', id: ID, spec: { name: 'job', labels, mode, task } },
  ]);
  const link = (seconds: number, isUp: boolean) =>
    at(seconds, () => {
      node.isPartitioned = !isUp;
      node.unreachableAtMs = world.time.nowMs;
      world.detect(A);
    });
  at(28, () => world.addNode(nodeOf('b')));
  link(30, false);
  /** Returns the tasks, oldest first. */
  const until = (seconds: number) => {
    world.time.run(seconds * 1_000);
    const tasks = world.tasksOf('job').toSorted((a, b) => a.createdAtMs - b.createdAtMs);
    return tasks.map(
      ({ nodeId, status, desiredState }) => `${nodeId} ${status.state}/${desiredState}`,
    );
  };
  return { world, at, link, until };
}

t.test('a running job completes on its node, whenever that returns', async (t) => {
  for (const labels of [{}, SCHEDULED])
    for (const mode of [ONE, { kind: 'global-job' } as const])
      for (const condition of ['none', 'on-failure'] as const)
        for (const seconds of [34, 49, 52, 60, 90]) {
          const { link, until } = play(labels, mode, condition);
          link(seconds, true);
          const tasks = until(135);
          const name = `${JSON.stringify(labels)} ${mode.kind} ${condition} ${seconds}: ${tasks}`;
          t.ok(tasks[0] === 'a complete/complete' && !/shutdown/.test(tasks.join()), name);
        }
});

t.test('the replacement of a job is given up unless it has started', async (t) => {
  const tasksAfter = (seconds: number) => {
    const { link, until } = play({}, ONE, 'on-failure');
    link(seconds, true);
    return until(70);
  };
  t.strictSame(tasksAfter(49), ['a running/complete']);
  t.strictSame(tasksAfter(52), ['a running/complete']);
  t.strictSame(tasksAfter(60), ['a running/complete', 'b running/complete']);
});

t.test('a task that was given up holds back no run, and stops with a drain', async (t) => {
  const { world, at, until } = play(SCHEDULED, ONE, 'none');
  until(55);
  t.match(world.store.service(ID)?.job?.schedule, { isRunning: false, failedRuns: 1 });
  t.strictSame(until(90), ['a running/complete', 'b running/complete']);
  at(91, () =>
    world.commit(() => {
      const { version, spec } = world.store.node(A) ?? nodeOf('a');
      return [
        { kind: 'node_update', nodeId: A, version, spec: { ...spec, availability: 'drain' } },
      ];
    }),
  );
  t.equal(until(92)[0], 'a running/shutdown');
});

t.test('a task that was given up holds back the next run once its node is back', async (t) => {
  const { link, until } = play(SCHEDULED, ONE, 'none');
  link(60, true);
  t.strictSame(until(90), ['a running/complete']);
});

t.test('the next run stops a task that was given up if it replaces runs', async (t) => {
  const { until } = play({ ...SCHEDULED, 'shoal.schedule.overlap': 'replace' }, ONE, 'none');
  t.strictSame(until(90), ['a running/shutdown', 'b running/complete']);
});
