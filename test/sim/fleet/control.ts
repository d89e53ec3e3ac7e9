import { Prng } from '../../../src/base/prng.ts';
import { quantileOf } from '../../../src/base/quantile.ts';
import type { MembershipState } from '../../../src/control/dispatch/index.ts';
import type { CommandBody } from '../../../src/control/store/core/command.ts';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import type { NetworkId, ServiceId } from '../../../src/model/swarm-model.ts';
import { clusterCreate, networkSpec, node } from '../../control/support.ts';
import {
  type FleetSize,
  idOf,
  JOINS_PER_SECOND,
  PARTITION_MS,
  REST_MS,
  RESTART_MS,
  type Report,
  rackOf,
  takeCounts,
  thirdOf,
} from './counts.ts';
import { FleetManager } from './manager.ts';
import { VirtualTime } from './virtual-time.ts';
import { FleetWorker } from './worker.ts';

const SERVICES_PER_NODE = 5;
const REPLICAS = 6;
const SERVICES_PER_NETWORK = 20;
/** One in this many services publishes a port. */
const PUBLISHING_EVERY = 50;
const MANAGERS = 3;
const SERVICES_PER_SECOND = 50;
const SCENARIO_MS_MAX = 300_000;
/** Gossip reports a lost host between these times, as the part `membership` shows. */
const DETECTION_MS = [1_500, 2_800] as const;

function specOf(index: number, forceUpdate = 0): ServiceSpec {
  const target = idOf('w', Math.floor(index / SERVICES_PER_NETWORK)) as NetworkId;
  const port = {
    protocol: 'tcp',
    targetPort: 80,
    publishedPort: 10_000 + index,
    publishMode: 'ingress',
  } as const;
  const env = ['LOG_LEVEL=info', `RELEASE=${forceUpdate}`];
  return {
    name: `service${index}`,
    labels: {
      'com.docker.stack.namespace': `stack${Math.floor(index / SERVICES_PER_NETWORK)}`,
      // The scenarios measure the leader's pace, which the default wait would only delay.
      'shoal.replace-after': '0',
    },
    task: { container: { image: 'registry.example/team/app:1.0', env }, networks: [{ target }] },
    mode: { kind: 'replicated', replicas: REPLICAS },
    endpoint: { mode: 'vip', ports: index % PUBLISHING_EVERY === 0 ? [port] : [] },
  };
}

/** Tasks that are cut off keep their addresses, so a /24 would have no room to replace all of a network's tasks. */
function createNetwork(index: number): CommandBody {
  const ipam = [{ subnet: `10.${100 + (index >> 7)}.${2 * (index % 128)}.0/23` }];
  const spec = networkSpec(`network${index}`, { ipam });
  return { kind: 'network_create', id: idOf('w', index) as NetworkId, spec };
}

/** Three managers and the sessions and tasks of all nodes. */
class ControlWorld {
  readonly time = new VirtualTime();
  readonly managers: FleetManager[] = [];
  readonly workers: FleetWorker[];
  /** These tasks run where the managers want them. */
  readonly #running = new Set<string>();
  /** These tasks still run, although the managers want them to stop. */
  readonly #stopping = new Set<string>();
  readonly #updating = new Set<string>();
  readonly #prng: Prng;
  readonly #report: Report;
  readonly #members = new Map<string, MembershipState>();
  #ready = 0;
  leader!: FleetManager;

  constructor({ nodes, seed }: FleetSize, report: Report) {
    this.#prng = new Prng(seed);
    this.#report = report;
    for (let i = 0; i < MANAGERS; i++)
      this.managers.push(new FleetManager(this.time, i, this.managers));
    const choose = (i: number) => () => {
      const followers = this.managers.filter((manager) => manager !== this.leader);
      return this.managers[i] ?? followers[this.#prng.nextBelow(followers.length)]!;
    };
    this.workers = Array.from(
      { length: nodes },
      (_, i) => new FleetWorker(this.time, this.#prng, i, choose(i)),
    );
  }

  async open(): Promise<void> {
    const { time, managers } = this;
    for (const manager of managers) time.after(0, manager, () => void manager.open());
    await time.run(SCENARIO_MS_MAX, () => managers.some(({ isLeader }) => isLeader));
    this.leader = managers.find(({ isLeader }) => isLeader)!;
    this.#watch();
    this.command(0, clusterCreate());
    const spec = networkSpec('ingress', {
      ingress: true,
      attachable: false,
      ipam: [{ subnet: '10.255.0.0/16' }],
    });
    this.command(0, { kind: 'network_create', id: idOf('i', 0) as NetworkId, spec });
    for (const [i, { id: nodeId, raftId, address }] of managers.entries()) {
      this.command(0, this.#creation(this.workers[i]!, 'manager'));
      this.command(0, { kind: 'node_role', nodeId, role: 'manager', manager: { raftId, address } });
    }
    await time.run(100);
    for (const manager of managers) time.after(0, manager, () => manager.serve());
    await time.run(3_000);
  }

  /** A refusal ends the simulation. */
  command(afterMs: number, command: CommandBody, then?: () => void): void {
    this.time.after(afterMs, this.leader, () => void this.leader.propose(command).then(then));
  }

  join(worker: FleetWorker, afterMs: number): void {
    this.command(afterMs, this.#creation(worker, 'worker'), () => {
      this.time.after(20, worker, () => worker.start());
      this.gossip([worker], 'alive', [200, 600]);
    });
  }

  update(index: number, afterMs: number, release: number): void {
    const id = idOf('s', index) as ServiceId;
    const { version } = this.leader.replica.state.row('service', id)!;
    this.#updating.add(id);
    this.command(afterMs, {
      kind: 'service_update',
      id,
      version,
      spec: specOf(index, release),
      authFrom: 'spec',
    });
  }

  /** Tells the managers of each node's state, at a time between the two. */
  gossip(
    workers: readonly FleetWorker[],
    state: MembershipState,
    [minMs, maxMs]: readonly [number, number],
  ): void {
    for (const { id } of workers)
      this.time.after(this.between(minMs, maxMs), {}, () => {
        this.#members.set(id, state);
        for (const manager of this.managers)
          this.time.after(0, manager, () => manager.dispatcher.reportMembership(this.#members));
      });
  }

  between(minMs: number, maxMs: number): number {
    return minMs + this.#prng.nextFloat() * (maxMs - minMs);
  }

  isSettled(ready: number, tasks: number): boolean {
    return this.#ready === ready && this.#running.size === tasks && this.#updating.size === 0;
  }

  get hasStoppedAll(): boolean {
    return this.#stopping.size === 0;
  }

  runsNothingOn(workers: readonly FleetWorker[]): boolean {
    const { state } = this.leader.replica;
    return workers.every(({ id }) =>
      [...state.tasksOnNode(id)].every((task) => !this.#running.has(task)),
    );
  }

  /** @param play Resolves to the scenario's own figures. */
  async measure(scenario: string, play: () => Promise<Record<string, number>>): Promise<void> {
    const { leader, managers, time } = this;
    const [startMs, startIndex] = [time.nowMs, leader.replica.raft.appliedIndex];
    takeCounts([...this.workers, ...managers].map(({ counts }) => counts));
    for (const manager of managers) manager.takeCpuMs();
    leader.rowsRead = 0;
    const own = await play();
    const load = (cpuMs: number[]) =>
      cpuMs.reduce((a, b) => a + b, 0) / Math.max(1000, time.nowMs - startMs);
    const leaderMs = leader.takeCpuMs();
    const figures = {
      ...own,
      ...takeCounts(this.workers.map(({ counts }) => counts)),
      'log entries': leader.replica.raft.appliedIndex - startIndex,
      'leader rows': leader.rowsRead,
      'leader messages': leader.counts.messages,
      'leader cores': load(leaderMs),
      'leader peak': Math.max(...leaderMs) / 1000,
      'follower cores': Math.max(...managers.map((one) => load(one.takeCpuMs()))),
    };
    if (!leader.isLeader) throw new Error(`the leader has changed during '${scenario}'`);
    this.#report({ scenario, figures });
    await time.run(6_000);
  }

  close(): void {
    for (const manager of this.managers) manager.close();
    this.time.close();
  }

  #creation({ id, registration }: FleetWorker, role: 'worker' | 'manager'): CommandBody {
    const made = node(id, role);
    const description = { ...made.description, ...registration.description };
    const peerId = `12D3KooW${id.padStart(44, '0')}`;
    return { kind: 'node_create', node: { ...made, description, peerId, state: 'unknown' } };
  }

  #watch(): void {
    this.leader.replica.store.watch((changes) => {
      for (const change of changes) {
        if (change.table === 'node')
          this.#ready +=
            Number(change.after?.state === 'ready') - Number(change.before?.state === 'ready');
        if (change.table === 'service' && change.after?.updateStatus?.state === 'completed')
          this.#updating.delete(change.key);
        if (change.table !== 'task') continue;
        const { desiredState, status } = change.after ?? {};
        this.#running.delete(change.key);
        this.#stopping.delete(change.key);
        if (status?.state === 'running')
          (desiredState === 'running' ? this.#running : this.#stopping).add(change.key);
      }
    });
  }
}

export async function runControl(size: FleetSize, report: Report): Promise<void> {
  const world = new ControlWorld(size, report);
  try {
    await world.open();
    await play(world, size.nodes);
  } finally {
    world.close();
  }
}

async function play(world: ControlWorld, nodes: number): Promise<void> {
  const { time, workers } = world;
  const services = SERVICES_PER_NODE * nodes;
  const tasks = REPLICAS * services;
  const until = async (isDone: () => boolean) => (await time.run(SCENARIO_MS_MAX, isDone)) / 1000;
  const settled = () => until(() => world.isSettled(nodes, tasks));
  const cutOff = (lost: readonly FleetWorker[]) => {
    for (const worker of lost) worker.side = 1;
    world.gossip(lost, 'dead', DETECTION_MS);
    return until(() => world.isSettled(nodes - lost.length, tasks) && world.runsNothingOn(lost));
  };
  const reconnect = (lost: readonly FleetWorker[]) => {
    for (const worker of lost) worker.side = 0;
    world.gossip(lost, 'alive', [200, 2_000]);
    return until(() => world.isSettled(nodes, tasks) && world.hasStoppedAll);
  };

  await world.measure('joins', async () => {
    for (const [i, worker] of workers.entries()) world.join(worker, (1000 * i) / JOINS_PER_SECOND);
    return { seconds: await until(() => world.isSettled(nodes, 0)) };
  });
  await world.measure('deployment', async () => {
    for (let i = 0; i < services; i++) {
      const atMs = (1000 * i) / SERVICES_PER_SECOND;
      if (i % SERVICES_PER_NETWORK === 0)
        world.command(atMs, createNetwork(i / SERVICES_PER_NETWORK));
      world.command(atMs, {
        kind: 'service_create',
        id: idOf('s', i) as ServiceId,
        spec: specOf(i),
      });
    }
    return { seconds: await until(() => world.isSettled(nodes, tasks)) };
  });
  await world.measure('rest', async () => {
    await time.run(REST_MS);
    return { seconds: REST_MS / 1000 };
  });
  await world.measure('a new service', async () => {
    const [startMs, { version }] = [time.nowMs, world.leader.replica.state];
    const spec = { ...specOf(0), name: 'new', mode: { kind: 'replicated', replicas: 0 } } as const;
    world.command(0, {
      kind: 'service_create',
      id: idOf('new', 0) as ServiceId,
      spec: { ...spec, endpoint: { mode: 'vip', ports: [] } },
    });
    const seconds = await until(() => workers.every((worker) => worker.version > version));
    const times = workers.map(({ versionAtMs }) => versionAtMs - startMs).sort((a, b) => a - b);
    return { seconds, 'p99 ms': quantileOf(times, 0.99) };
  });
  await world.measure('one update', async () => {
    world.update(0, 0, 1);
    return { seconds: await settled() };
  });
  await world.measure('a tenth updated', async () => {
    for (let i = 0; i < services / 10; i++)
      world.update(10 * i + 1, (1000 * i) / SERVICES_PER_SECOND, 1);
    return { seconds: await settled() };
  });
  await world.measure('rack lost', async () => ({ seconds: await cutOff(rackOf(workers)) }));
  await world.measure('rack back', async () => ({ seconds: await reconnect(rackOf(workers)) }));
  await world.measure('partition', async () => ({ seconds: await cutOff(thirdOf(workers)) }));
  await time.run(PARTITION_MS);
  await world.measure('healing', async () => ({ seconds: await reconnect(thirdOf(workers)) }));
  await world.measure('all restart', async () => {
    const restarting = workers.slice(MANAGERS);
    world.gossip(restarting, 'restarting', [0, 500]);
    for (const worker of restarting) {
      const awayMs = world.between(...RESTART_MS);
      time.after(0, worker, () => worker.stop());
      time.after(awayMs, worker, () => worker.start());
      world.gossip([worker], 'alive', [awayMs, awayMs + 500]);
    }
    const before = world.leader.replica.state.size('task');
    await time.run(RESTART_MS[1]);
    const seconds = RESTART_MS[1] / 1000 + (await settled());
    return { seconds, 'new tasks': world.leader.replica.state.size('task') - before };
  });
}
