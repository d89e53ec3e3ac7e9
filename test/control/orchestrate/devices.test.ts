import t from 'tap';
import { Orchestrator } from '../../../src/control/orchestrate/core/orchestrator.ts';
import type { ServiceMode } from '../../../src/model/service-model.ts';
import type { Labels, NodeDevices, NodeId, ServiceId } from '../../../src/model/swarm-model.ts';
import { ClusterWorld } from '../../sim/cluster/world.ts';
import { exactly } from '../../support/exactly.ts';
import { nodeOf } from './objects.ts';

const SERIAL = { 'shoal.devices': '/dev/ttyUSB0:/dev/modem' };
const has = (...present: string[]): NodeDevices => ({ present, missing: [], units: [] });
const lacks = (...missing: string[]): NodeDevices => ({ present: [], missing, units: [] });
const gpus = (count: number): NodeDevices => ({
  ...has('*/gpu', 'acme.com/gpu'),
  units: Array.from({ length: count }, (_, i) => [`acme.com/gpu=${i}`, `acme.com/gpu=UUID${i}`]),
});

class Swarm {
  readonly #world = new ClusterWorld(1, {
    orchestrator: Orchestrator,
    conditions: {
      timing: { stepMs: [10, 10], stopMs: [50, 50], runMs: [500, 500] },
      delayMs: [1, 1],
      lossChance: 0,
      repeatChance: 0,
      commitMs: [1, 1],
      detectionMs: [1_000, 1_000],
      electionMs: [300, 300],
      skewMs: 0,
    },
  });

  constructor(nodes: Readonly<Record<string, NodeDevices | undefined>>) {
    this.#world.changeLeader(1);
    for (const [id, devices] of Object.entries(nodes)) {
      this.#world.addNode(nodeOf(id));
      this.announce(id, devices);
    }
  }

  announce(id: string, devices: NodeDevices | undefined): void {
    this.#settle();
    const description = { ...nodeOf(id).description, ...(devices && { devices }) };
    const nodeId = id as NodeId;
    this.#world.commit(() => [{ kind: 'node_observe', nodeId, observation: { description } }]);
  }

  create(name: string, labels: Labels, replicas: number | 'global' = 1, more = {}): this {
    this.#settle();
    const mode: ServiceMode =
      replicas === 'global' ? { kind: 'global' } : { kind: 'replicated', replicas };
    const spec = {
      name,
      labels: {},
      mode,
      task: { container: { image: 'good:1', labels }, ...more },
    };
    const id = name.padEnd(25, '0') as ServiceId;
    this.#world.commit(() => [{ kind: 'service_create', id, spec }]);
    return this;
  }

  /** Returns the node and the units of each task that is meant to run, or why it waits. */
  tasks(name: string): string[] {
    this.#settle();
    return this.#world
      .tasksOf(name)
      .filter(({ desiredState }) => desiredState === 'running')
      .map(({ nodeId, status, assignedResources = [] }) =>
        status.state === 'running'
          ? [nodeId, ...assignedResources.map(({ value }) => `${value}`.split('=UUID')[1])].join(
              ' ',
            )
          : `${status.error}`,
      )
      .sort();
  }

  #settle(): void {
    this.#world.time.run(this.#world.time.nowMs + 2_000);
  }
}

t.test('a task waits for its device, follows it, and stays while its agent restarts', async (t) => {
  const swarm = new Swarm({ a: lacks('/dev/ttyUSB0'), b: undefined }).create('modem', SERIAL);
  const waits = ['no suitable node (missing device /dev/ttyUSB0 on 2 nodes)'];
  t.strictSame(swarm.tasks('modem'), waits);
  swarm.announce('b', has('/dev/ttyUSB0'));
  t.strictSame(swarm.tasks('modem'), ['b']);
  swarm.announce('b', undefined);
  t.strictSame(swarm.tasks('modem'), ['b'], 'a node that has not looked yet keeps its task');
  swarm.announce('b', lacks('/dev/ttyUSB0'));
  t.strictSame(swarm.tasks('modem'), waits);
  swarm.announce('a', has('/dev/ttyUSB0'));
  t.strictSame(swarm.tasks('modem'), ['a']);
});

t.test('a global service runs on the nodes that have its device', async (t) => {
  const swarm = new Swarm({ a: has('/dev/ttyUSB0'), b: lacks('/dev/ttyUSB0'), c: undefined });
  t.strictSame(swarm.create('modem', SERIAL, 'global').tasks('modem'), ['a']);
  swarm.announce('b', has('/dev/ttyUSB0'));
  swarm.announce('a', lacks('/dev/ttyUSB0'));
  t.strictSame(swarm.tasks('modem'), ['b']);
});

t.test('no two tasks reserve one GPU, under any of its names', async (t) => {
  const full = 'no suitable node (too few free units of */gpu on 2 nodes)';
  const swarm = new Swarm({ a: gpus(3), b: gpus(1) });
  t.strictSame(swarm.create('named', { 'shoal.gpus': 'device=UUID1,1' }).tasks('named'), ['a 1']);
  t.strictSame(swarm.create('same', { 'shoal.gpus': 'device=1' }).tasks('same'), [full]);
  t.strictSame(swarm.create('all', { 'shoal.gpus': 'all' }).tasks('all'), ['b 0']);
  t.strictSame(swarm.create('one', { 'shoal.gpus': '1' }, 3).tasks('one'), ['a 0', 'a 2', full]);
  swarm.announce('a', lacks('*/gpu'));
  swarm.announce('a', gpus(3));
  t.strictSame(swarm.tasks('one'), ['a 0', 'a 2', full], 'a rewritten CDI file stops no task');
  const other = { 'shoal.gpus': '1', 'shoal.gpus.kind': 'other.com/gpu' };
  t.match(swarm.create('other', other).tasks('other'), exactly([/missing device other.com\/gpu/]));
});

t.test('a reservation outlives a CDI file with other indexes', async (t) => {
  const swarm = new Swarm({ a: gpus(2) }).create('first', { 'shoal.gpus': '1' });
  t.strictSame(swarm.tasks('first'), ['a 0']);
  const units = [0, 1].map((i) => [`acme.com/gpu=${i}`, `acme.com/gpu=UUID${1 - i}`]);
  swarm.announce('a', { ...gpus(2), units });
  t.strictSame(swarm.create('second', { 'shoal.gpus': '1' }).tasks('second'), ['a 1']);
});

t.test('replugging uses up no restart attempts', async (t) => {
  const restart = { condition: 'on-failure', maxAttempts: 1, delayMs: 100 };
  const swarm = new Swarm({ a: has('/dev/ttyUSB0') }).create('modem', SERIAL, 1, { restart });
  for (let replugs = 0; replugs < 4; replugs++) {
    t.strictSame(swarm.tasks('modem'), ['a']);
    swarm.announce('a', lacks('/dev/ttyUSB0'));
    t.match(swarm.tasks('modem'), exactly([/missing device/]));
    swarm.announce('a', has('/dev/ttyUSB0'));
  }
});
