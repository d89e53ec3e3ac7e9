/** A database on shared storage while its node's agent is down. At no time may two of its tasks run. */

import t from 'tap';
import { Orchestrator } from '../../src/control/orchestrate/core/orchestrator.ts';
import { PROTOCOL_VERSION } from '../../src/model/protocol-version.ts';
import type { Mount, ServiceSpec } from '../../src/model/service-model.ts';
import type { Share } from '../../src/model/shared-storage.ts';
import {
  AGENT_RESTARTING_MESSAGE,
  HOST_UP_MESSAGE,
  type NodeId,
  type NodeState,
} from '../../src/model/swarm-model.ts';
import { nodeOf } from '../control/orchestrate/objects.ts';
import { serviceId, serviceSpec } from '../control/store/core/commands.ts';
import { networkId, networkSpec } from '../control/support.ts';
import { ClusterWorld } from './cluster/world.ts';
import { imageOf, ShopNode } from './shops/node.ts';

const DATA: Mount = { type: 'bind', source: '/mnt/share/db', target: '/data' };
const SHARE: Share = { source: '/mnt/share', type: 'nfs4' };
const EVERYWHERE = { a: [SHARE], b: [SHARE], c: [SHARE] };
const FAILOVER = { labels: { 'shoal.replace-after': '20s' } };

interface Options {
  readonly seed?: number;
  readonly mount?: Mount;
  readonly spec?: Partial<ServiceSpec>;
  readonly shares?: Readonly<Record<string, readonly Share[]>>;
}

class Swarm {
  readonly world: ClusterWorld;
  /** The most tasks that have run at one time. */
  writersMax = 0;
  readonly home: ShopNode;
  #id = serviceId(1);
  readonly #nodes: ShopNode[] = [];

  constructor({ seed = 1, mount = DATA, spec = {}, shares = EVERYWHERE }: Options = {}) {
    const world: ClusterWorld = new ClusterWorld(seed, {
      orchestrator: Orchestrator,
      conditions: {
        timing: { stepMs: [5, 100], stopMs: [10, 3000], runMs: [0, 0] },
        ...{ delayMs: [1, 100], lossChance: 0, repeatChance: 0.2, commitMs: [1, 30] },
        ...{ detectionMs: [500, 4000], electionMs: [100, 400], skewMs: 0 },
      },
      createNode: (...parts) => new ShopNode(world, parts),
    });
    // That checker knows only tasks that run once.
    world.checker.onChanges = () => {};
    this.world = world;
    world.changeLeader(1);
    world.store.apply([{ kind: 'network_create', id: networkId(1), spec: networkSpec('net') }], 0);
    const ingress = networkSpec('ingress', { ingress: true, attachable: false });
    world.store.apply([{ kind: 'network_create', id: networkId(2), spec: ingress }], 0);
    for (const node of ['a', 'b', 'c'].map((name) => nodeOf(name))) {
      const own = { shares: shares[node.id] ?? [] };
      const row = { ...node, description: { ...node.description, ...own } };
      const host = world.addNode(row) as ShopNode;
      host.onProcess = () => (this.writersMax = Math.max(this.writersMax, this.#list().length));
      this.#nodes.push(host);
    }
    this.run(1000);
    const task = {
      container: { image: 'v1', mounts: [mount] },
      networks: [{ target: networkId(1) }],
    };
    const full = serviceSpec('db', { task, ...spec });
    world.commit(() => [{ kind: 'service_create', id: this.#id, spec: full }]);
    this.home = world.nodes.get(this.run(20_000).slice(-1) as NodeId) as ShopNode;
  }

  get starts(): number {
    const containers = this.#nodes.flatMap(({ engine }) => [...engine.values()]);
    return containers.reduce((sum, { runs }) => sum + runs, 0);
  }

  #list(): string[] {
    return this.#nodes.flatMap((node) =>
      node.listRunning('db').map((task) => `${imageOf(task)}@${node.id}`),
    );
  }

  get service() {
    const service = this.world.store.service(this.#id);
    if (service === undefined) throw new Error('the service was refused');
    return service;
  }

  /** Runs with one election if the time is long, and returns the running tasks, such as `v1@a`. */
  run(ms: number): string {
    const { world } = this;
    if (ms > 30_000) world.time.after(world.within([0, ms - 25_000]), () => world.changeLeader());
    world.time.run(world.time.nowMs + ms);
    return this.#list().sort().join();
  }

  observe(state: NodeState, stateMessage = ''): void {
    const observation = { state, stateMessage };
    this.world.commit(() => [{ kind: 'node_observe', nodeId: this.home.id, observation }]);
    this.run(500);
  }

  stopAgent(): void {
    this.home.stopAgent();
    this.observe('disconnected', AGENT_RESTARTING_MESSAGE);
  }

  startAgent(): void {
    this.home.boot();
    this.observe('ready');
  }

  loseHost(): void {
    this.home.crash();
    this.observe('down');
  }

  update(change: Partial<ServiceSpec>): void {
    this.world.commit(() => {
      const { id, version, spec } = this.service;
      return [
        {
          kind: 'service_update',
          id,
          version,
          authFrom: 'spec',
          spec: { ...spec, ...change },
        },
      ];
    });
    this.run(1000);
  }

  deploy(image: string): void {
    const { task } = this.service.spec;
    this.update({ task: { ...task, container: { ...task.container, image } } });
  }

  drain(): void {
    const { id: nodeId, spec, version } = this.world.store.node(this.home.id) ?? nodeOf('');
    const drained = { ...spec, availability: 'drain' } as const;
    this.world.commit(() => [{ kind: 'node_update', nodeId, version, spec: drained }]);
  }

  recreate(): void {
    const { id, spec } = this.service;
    this.world.commit(() => [{ kind: 'service_remove', id }]);
    this.run(200);
    this.#id = serviceId(2);
    this.world.commit(() => [{ kind: 'service_create', id: this.#id, spec }]);
  }
}

const scale = (swarm: Swarm, replicas: number) =>
  swarm.update({ mode: { kind: 'replicated', replicas } });

const ACTIONS: Record<string, (swarm: Swarm) => void> = {
  nothing: () => {},
  'an update': (swarm) => swarm.deploy('v2'),
  'a drain': (swarm) => swarm.drain(),
  'a drain and an update': (swarm) => {
    swarm.drain();
    swarm.deploy('v2');
  },
  'a stop and a start': (swarm) => {
    scale(swarm, 0);
    scale(swarm, 1);
  },
  'a removal and a new deployment': (swarm) => swarm.recreate(),
};

t.test('a single writer stays on an outdated node until that is upgraded or removed', async (t) => {
  for (const end of ['upgrade', 'removal']) {
    const swarm = new Swarm();
    const { world, home } = swarm;
    const first = swarm.run(0);
    const { description } = world.store.node(home.id) ?? nodeOf('');
    const describe = (featureLevel: number) =>
      world.commit(() => [
        {
          kind: 'node_observe',
          nodeId: home.id,
          observation: { description: { ...description, featureLevel } },
        },
      ]);
    home.stopAgent();
    describe(PROTOCOL_VERSION - 2);
    swarm.observe('down', 'heartbeat failure');
    t.equal(swarm.run(600_000), first, 'it is held');
    if (end === 'upgrade') {
      describe(PROTOCOL_VERSION);
      swarm.startAgent();
      t.strictSame([swarm.run(60_000), swarm.starts], [first, 1]);
    } else {
      home.crash();
      world.commit(() => [{ kind: 'node_remove', nodeId: home.id, force: false }]);
      t.match(swarm.run(60_000), new RegExp(`^v1@[^${home.id}]$`));
    }
    t.equal(swarm.writersMax, 1);
  }
});

for (const [name, act] of Object.entries(ACTIONS))
  t.test(`${name} without the agent starts no second writer`, async (t) => {
    for (let seed = 0; seed < 16; seed++) {
      const [isEarly, returns, isSite] = [1, 2, 4].map((bit) => (seed & bit) > 0);
      const spec = isSite ? { labels: { 'shoal.http.host': 'shop.test' } } : {};
      const swarm = new Swarm({ seed: seed + 1, spec });
      const first = swarm.run(0);
      swarm.stopAgent();
      if (isEarly) act(swarm);
      swarm.run(60_000);
      swarm.observe('down', HOST_UP_MESSAGE);
      if (!isEarly) act(swarm);
      t.equal(swarm.run(600_000), first, `seed ${seed}: it is held`);
      if (returns) swarm.startAgent();
      else swarm.loseHost();
      if (!returns && !name.includes('drain')) {
        t.equal(swarm.run(120_000), '', 'the silent host may still write');
        swarm.drain();
      }
      const image = name.includes('update') ? 'v2' : 'v1';
      t.match(swarm.run(120_000), new RegExp(`^${image}@.$`), 'it runs again');
      t.equal(swarm.writersMax, 1);
      if (returns && name === 'nothing') t.equal(swarm.starts, 1, 'nothing restarts');
    }
  });

t.test('an update says what it waits for, and can be continued', async (t) => {
  const swarm = new Swarm();
  swarm.stopAgent();
  swarm.observe('down', HOST_UP_MESSAGE);
  swarm.deploy('v2');
  swarm.run(60_000);
  t.match(swarm.service.updateStatus, {
    state: /^paused$/,
    verdict: { finding: { evidence: /second writer/ }, remedy: /--continue-anyway/ },
  });
  swarm.world.commit(() => [{ kind: 'service_continue', id: swarm.service.id }]);
  t.match(swarm.run(60_000), /v2@/);
});

t.test('a short silence of the host starts no replacement', async (t) => {
  const swarm = new Swarm();
  swarm.stopAgent();
  swarm.observe('down', HOST_UP_MESSAGE);
  swarm.run(300_000);
  swarm.observe('down');
  swarm.run(15_000);
  swarm.observe('down', HOST_UP_MESSAGE);
  swarm.run(300_000);
  t.equal(swarm.starts, 1);
});

t.test('a replica without data of its own is replaced after the grace period', async (t) => {
  const cases: Options[] = [
    { mount: { ...DATA, readOnly: true } },
    { mount: { ...DATA, source: '/var/run/docker.sock' } },
    { mount: { type: 'volume', target: '/tmp' } },
    {
      mount: { ...DATA, type: 'volume', source: 'cache' },
      spec: { labels: { 'shoal.volumes': 'free' } },
    },
    { spec: { labels: { 'shoal.volumes': 'free' } }, shares: {} },
    { spec: { mode: { kind: 'replicated', replicas: 2 } } },
  ];
  for (const options of cases) {
    const swarm = new Swarm(options);
    const { starts } = swarm;
    swarm.stopAgent();
    swarm.run(60_000);
    swarm.observe('down', HOST_UP_MESSAGE);
    swarm.run(5000);
    t.equal(swarm.starts, starts + 1, JSON.stringify(options));
  }
});

t.test('the label free does not release a replica on a share', async (t) => {
  const spec = { labels: { 'shoal.volumes': 'free' } };
  const swarm = new Swarm({ spec });
  swarm.stopAgent();
  swarm.observe('down', HOST_UP_MESSAGE);
  swarm.run(120_000);
  t.equal(swarm.starts, 1);
});

t.test('a replica fails over only to a node that has its share', async (t) => {
  for (let seed = 1; seed <= 4; seed++) {
    const swarm = new Swarm({ seed, spec: FAILOVER, shares: { b: [SHARE], c: [SHARE] } });
    const other = swarm.home.id === 'b' ? 'c' : 'b';
    t.not(swarm.home.id, 'a');
    swarm.loseHost();
    t.equal(swarm.run(60_000), `v1@${other}`);
  }
  const swarm = new Swarm({
    spec: FAILOVER,
    shares: { b: [SHARE], c: [{ ...SHARE, isMissing: true }] },
  });
  swarm.loseHost();
  t.equal(swarm.run(60_000), '');
  t.match(
    swarm.world
      .tasksOf('db')
      .map(({ status }) => status.error)
      .join(),
    /the shared storage of \/mnt\/share\/db is not mounted on 2 nodes/,
  );
});

t.test('a constraint does not move a replica to a node without its share', async (t) => {
  const swarm = new Swarm({ shares: { b: [SHARE], c: [SHARE] } });
  const moveTo = (name: string) => {
    const placement = { constraints: [`node.hostname==${name}`] };
    swarm.update({ task: { ...swarm.service.spec.task, placement } });
    return swarm.run(120_000);
  };
  const other = swarm.home.id === 'b' ? 'c' : 'b';
  t.notMatch(moveTo('a'), /@a/);
  t.equal(moveTo(other), `v1@${other}`);
});

t.test('the pin of a restore ends without a restart, and the failover returns', async (t) => {
  const swarm = new Swarm({ spec: FAILOVER, shares: { b: [SHARE], c: [SHARE] } });
  const { world, home } = swarm;
  const replica = { kind: 'volume_pin', service: 'db', slot: 1 } as const;
  world.commit(() => [{ ...replica, nodeId: home.id }]);
  swarm.run(5000);
  t.equal(world.store.pinsOf('db')?.pins[0]?.nodeId, home.id);
  world.commit(() => [{ ...replica, keepsTasks: true }]);
  swarm.run(5000);
  t.same(
    [world.store.pinsOf('db'), world.tasksOf('db')[0]?.claims, swarm.starts],
    [undefined, undefined, 1],
  );
  swarm.loseHost();
  t.equal(swarm.run(60_000), `v1@${home.id === 'b' ? 'c' : 'b'}`);
});
