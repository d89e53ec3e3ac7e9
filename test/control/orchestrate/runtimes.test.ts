import assert from 'node:assert/strict';
import t from 'tap';
import { isWanted } from '../../../src/control/orchestrate/core/task-state.ts';
import { publicReason } from '../../../src/health/page/core/disclosure.ts';
import type { ServiceMode, TaskState } from '../../../src/model/service-model.ts';
import type { ServiceId } from '../../../src/model/swarm-model.ts';
import { nodeOf, pluginsWith } from './objects.ts';
import { VirtualSwarm } from './virtual-swarm.ts';

const id = 'web'.padEnd(25, '0') as ServiceId;
const ONE: ServiceMode = { kind: 'replicated', replicas: 1 };
const JOB: ServiceMode = { kind: 'replicated-job', maxConcurrent: 1, totalCompletions: 1 };
const GLOBAL: ServiceMode = { kind: 'global' };
const NO_ENGINE = 'no container engine on 1 node';

/** A swarm that begins with the node `a`. Its one service has a policy that allows no restart. */
class Swarm extends VirtualSwarm {
  announce(name: string, ...runtimes: string[]): this {
    const node = nodeOf(name, { plugins: pluginsWith(...runtimes) });
    const { id: nodeId, description } = node;
    if (this.store.node(nodeId) === undefined) this.apply({ kind: 'node_create', node });
    else this.apply({ kind: 'node_observe', nodeId, observation: { description } });
    return this;
  }

  deploy(mode: ServiceMode, image: string): this {
    const task = { container: { image }, restart: { condition: 'none' } } as const;
    const spec = { name: 'web', labels: {}, mode, task };
    const version = this.store.service(id)?.version;
    const refusal =
      version === undefined
        ? this.apply({ kind: 'service_create', id, spec })
        : this.apply({ kind: 'service_update', id, spec, version, authFrom: 'spec' });
    assert.equal(refusal, undefined);
    return this;
  }

  /** For 20 s, the nodes bring their tasks to this state, and stop those that are no longer wanted. */
  reach(wanted: TaskState): this {
    for (let second = 0; second < 20; second++) {
      this.run(1_000);
      for (const task of [...this.store.tasks()]) this.follow(task, wanted);
    }
    return this;
  }

  /** Returns the node of each wanted task, with its image or the reason that the status page gives. */
  after(ms: number): string[] {
    this.run(ms);
    return [...this.store.tasks()]
      .filter(isWanted)
      .map(
        ({ nodeId = '-', status: { error }, spec }) =>
          `${nodeId} ${error ? publicReason(error) : spec.container.image}`,
      )
      .sort();
  }
}

t.test('a task waits, with the reason, until its node has the runtime', async (t) => {
  for (const [image, runtimes, reason] of [
    ['web', ['host'], NO_ENGINE],
    ['web', [], NO_ENGINE],
    ['host', ['engine'], 'no host task support on 1 node'],
    ['host', [], 'no host task support on 1 node'],
  ] as const)
    for (const mode of [ONE, JOB, GLOBAL, { kind: 'global-job' } as const]) {
      const swarm = new Swarm().announce('a', ...runtimes).deploy(mode, image);
      const waits = mode.kind.startsWith('global')
        ? `a ${reason}`
        : `- no suitable node (${reason})`;
      t.strictSame(swarm.after(100_000), [waits], `${mode.kind} of ${image} with [${runtimes}]`);
      t.strictSame(swarm.announce('a', 'host', 'engine').after(1_000), [`a ${image}`]);
    }
});

t.test('only a task that has not started leaves a node whose engine stays away', async (t) => {
  for (const [mode, moved] of [
    [ONE, ['b web']],
    [JOB, ['b web']],
    [GLOBAL, ['b web']],
  ] as const)
    for (const state of [
      'assigned',
      'accepted',
      'preparing',
      'ready',
      'starting',
      'running',
    ] as const) {
      const swarm = new Swarm().deploy(mode, 'web').reach(state);
      const before = swarm.announce('b', 'engine').after(1_000);
      t.strictSame(swarm.announce('a').after(25_000), before, 'a restart of the engine');
      t.strictSame(swarm.announce('a', 'engine').after(100_000), before);
      const stays = state === 'starting' || state === 'running';
      t.strictSame(
        swarm.announce('a').after(35_000),
        stays ? before : moved,
        `${mode.kind} ${state}`,
      );
    }
});

t.test('a node without an engine does not hold up the update of a global service', async (t) => {
  const swarm = new Swarm().announce('a', 'host').announce('b', 'engine');
  swarm.deploy(GLOBAL, 'web:1').reach('running').deploy(GLOBAL, 'web:2').reach('running');
  t.strictSame(swarm.after(60_000), ['b web:2']);
  t.equal(swarm.store.service(id)?.updateStatus?.state, 'completed');
  t.strictSame(swarm.announce('a', 'engine').after(1_000), ['a web:2', 'b web:2']);
});

t.test('an update to an image that no node can run stops no task', async (t) => {
  const swarm = new Swarm().announce('a', 'host').announce('b', 'host');
  swarm.deploy(GLOBAL, 'host').reach('running').deploy(GLOBAL, 'web').reach('running');
  t.strictSame(swarm.after(60_000), ['a host', `a ${NO_ENGINE}`, 'b host']);
});

t.test(
  'global services and jobs leave out a node without the runtime, until it has it',
  async (t) => {
    for (const mode of [GLOBAL, { kind: 'global-job' } as const]) {
      const swarm = new Swarm().announce('a', 'host').announce('b', 'engine').deploy(mode, 'web');
      t.strictSame(swarm.after(1_000), ['b web']);
      t.strictSame(swarm.announce('a', 'engine').after(1_000), ['a web', 'b web']);
    }
    const swarm = new Swarm().announce('a', 'host').deploy(GLOBAL, 'web');
    t.strictSame(swarm.after(1_000), [`a ${NO_ENGINE}`]);
    t.strictSame(
      swarm.announce('b', 'engine').after(1_000),
      ['b web'],
      'the pending task is removed',
    );
  },
);
