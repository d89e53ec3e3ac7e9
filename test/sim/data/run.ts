import { Orchestrator } from '../../../src/control/orchestrate/core/orchestrator.ts';
import { SUPERSEDE_MS } from '../../../src/features/volumes/node/handover.ts';
import {
  NAMESPACE_LABEL,
  type ServiceObject,
  type ServiceSpec,
  type TaskObject,
} from '../../../src/model/service-model.ts';
import type { NodeId, ServiceId } from '../../../src/model/swarm-model.ts';
import { nodeOf } from '../../control/orchestrate/objects.ts';
import { conditionsOf } from '../cluster/run.ts';
import type { ClusterStore } from '../cluster/store.ts';
import { ClusterWorld } from '../cluster/world.ts';
import { Checker, nameReplica } from './checker.ts';
import { type Copy, Host, volumeOf } from './host.ts';
import { DataNode } from './node.ts';
import { User } from './user.ts';

const OPERATIONS = 30;
const REPLICAS_MAX = 2;
/** The second name is that of the renamed service. */
const NAMES = ['db', 'pg'];
/** This service is in one file with either of them. */
const SHARER = 'worker';
const SOURCES = ['a', 'b'];
/** Promises settle between two slices of virtual time. */
const SLICE_MS = 50;

/** Runs a pinned database through a user's operations and faults, and then follows the remedies until it runs again. */
export async function runDataSeed(seed: number, trace?: (line: string) => void, hasLabel = true) {
  const run = new DataRun(seed, hasLabel, trace);
  await run.play();
  const { failure, counts } = run.checker;
  return { failure, counts };
}

class DataRun {
  readonly checker: Checker;
  readonly #world: ClusterWorld;
  readonly #user: User;
  readonly #hasLabel: boolean;
  readonly #hosts = ['h1', 'h2', 'h3'].map((name) => new Host(name));
  #joining: Host | undefined;
  #snapshot: ClusterStore | undefined;
  #ids = 0;

  constructor(seed: number, hasLabel: boolean, trace?: (line: string) => void) {
    this.#hasLabel = hasLabel;
    this.#world = new ClusterWorld(seed, {
      orchestrator: Orchestrator,
      conditions: conditionsOf(seed),
      trace,
      createNode: (...parts) =>
        new DataNode(this.#world, this.checker, this.#joining as Host, parts),
    });
    // The rules of that checker do not hold across the restore of a snapshot.
    this.#world.checker.onChanges = () => {};
    this.checker = new Checker((line) => this.#world.trace(line));
    this.#user = new User(this.#world, this.checker);
  }

  async play(): Promise<void> {
    const world = this.#world;
    const { prng } = world;
    world.changeLeader(10);
    for (const host of this.#hosts) this.#join(host);
    await this.#pass(1_000);
    this.#deploy('db');
    await this.#until(() => this.#findWaiting().length === 0);
    await this.#pass(10_000);
    this.#repeat(SUPERSEDE_MS, () => void this.#user.supersede());
    this.#repeat(3_000, () => {
      for (const host of this.#hosts)
        for (const one of host.containers.values())
          if (one.state === 'running') this.checker.write(host, one);
    });
    const operations = Object.entries({
      ...this.#operations(),
      ...this.#deployments(),
    });
    for (let i = 0; i < OPERATIONS && this.checker.failure === undefined; i++) {
      const [name, operate] = this.#pick(operations);
      world.trace(`- ${name}`);
      this.checker.count(name);
      await this.#finish(operate());
      await this.#pass(prng.nextBelow(prng.chance(0.3) ? 500 : 12_000));
    }
    if (this.checker.failure === undefined) await this.#heal();
    for (const node of this.#nodes()) node.uninstall();
  }

  #operations(): Record<string, () => unknown> {
    const world = this.#world;
    const user = this.#user;
    const anyNode = () => this.#pick(this.#nodes());
    const anyReplica = () => {
      const { service = 'db', pins = [] } = this.#pick([...world.store.allPins()]) ?? {};
      return `${service}.${this.#pick(pins)?.slot ?? 1}`;
    };
    const interrupt = (begin: (node: DataNode) => void, end: (node: DataNode) => void) => {
      const node = anyNode();
      begin(node);
      world.detect(node.id);
      world.time.after(world.within([500, 25_000]), () => {
        if (world.nodes.has(node.id)) end(node);
        world.detect(node.id);
      });
    };
    return {
      rename: () => this.#deploy(this.#pick(NAMES)),
      prune: () => this.#remove(this.#pick(NAMES)),
      scale: () => this.#scale(world.prng.nextBelow(REPLICAS_MAX + 1)),
      update: () =>
        this.#update(this.#pick(NAMES), (spec) => withSource(spec, this.#pick(SOURCES))),
      rollback: () => this.#update(this.#pick(NAMES), () => undefined),
      move: async () => {
        this.#scale(0);
        await this.#sleep(world.prng.nextBelow(15_000));
        // The replica may start while its data is copied.
        world.time.after(world.prng.nextBelow(6_000), () => this.#scale(REPLICAS_MAX));
        await user.move(anyReplica(), anyNode().id);
      },
      pin: () => user.pin(anyReplica(), anyNode().id),
      remedy: () => this.#followRemedies(),
      rm: async () => {
        const { id, host } = anyNode();
        for (const name of [...host.copies.keys()]) await user.remove(name, id);
      },
      'engine prune': () => {
        const { copies, containers } = anyNode().host;
        for (const [id, { state }] of containers) if (state !== 'running') containers.delete(id);
        for (const name of copies.keys())
          if (![...containers.values()].some(({ volume }) => volume === name)) copies.delete(name);
      },
      save: () => {
        // A snapshot from before a replica's first start knows nothing of its data.
        const tasks = [...world.store.tasks()];
        const claims = [...world.store.allPins()].flatMap(({ pins }) =>
          pins.flatMap((pin) => pin.claims ?? []),
        );
        if (tasks.length === 0 || claims.some(({ version }) => !version)) return;
        this.#snapshot = world.store.copy();
        this.checker.onSaved();
      },
      restore: () => this.#restore(),
      reinstall: () => {
        const old = anyNode();
        old.uninstall();
        world.nodes.delete(old.id);
        world.detect(old.id);
        this.#join(old.host);
      },
      'kill task': () => {
        const node = anyNode();
        for (const id of node.host.containers.keys()) node.kill(id);
      },
      'kill agent': () => anyNode().killAgent(),
      'power failure': () =>
        interrupt(
          (node) => node.crash(),
          (node) => (node.isUp = true),
        ),
      partition: () =>
        interrupt(
          (node) => (node.isPartitioned = true),
          (node) => (node.isPartitioned = false),
        ),
      election: () => world.changeLeader(),
    };
  }

  /** What a user does with stack files. Each spec first passes the API's checks. */
  #deployments(): Record<string, () => unknown> {
    const world = this.#world;
    const deploy = async (name: string) => {
      const spec = this.#createSpec(name);
      if (this.#find(name) || !(await this.#user.prepare(spec))) return;
      this.#deploy(name, spec);
      await this.#sleep(1_000);
    };
    /** Removes the stack, takes the first replica's volume from these hosts, and deploys again. */
    const redeploy = async (hosts: readonly Host[], isUnmount = false) => {
      for (const name of [...NAMES, SHARER]) this.#remove(name);
      await this.#sleep(10_000);
      for (const host of hosts) {
        const copy = host.copies.get('a-1');
        if (copy === undefined || host.listWriters('a-1').length > 0) continue;
        for (const [id, { volume }] of host.containers)
          if (volume === 'a-1') host.containers.delete(id);
        host.copies.delete('a-1');
        if (isUnmount) host.unmounted.set('a-1', copy);
      }
      await deploy(this.#pick(NAMES));
      await this.#sleep(5_000);
      for (const { copies, unmounted } of hosts) {
        for (const [name, copy] of unmounted) copies.set(name, copy);
        unmounted.clear();
      }
    };
    const update = async (edit: (service: ServiceObject) => ServiceSpec | undefined) => {
      const service = this.#find(this.#pick(NAMES));
      const spec = service && edit(service);
      if (!spec || !(await this.#user.prepare(spec))) return;
      this.checker.onUpdated(
        [...NAMES, SHARER].filter((name) => this.#find(name)),
        this.#hosts.flatMap((host) => host.listCopies()),
      );
      this.#update(spec.name, () => spec);
    };
    return {
      rename: () => deploy(this.#pick(NAMES)),
      update: () => update(({ spec }) => withSource(spec, this.#pick(SOURCES))),
      rollback: () => update(({ previousSpec }) => previousSpec),
      share: async () => {
        const name = this.#pick(NAMES);
        for (const one of [name, SHARER]) await deploy(one);
        world.commit(() => {
          const [id, other] = [this.#find(SHARER)?.id, this.#find(name)?.id];
          if (id === undefined || other === undefined) return [];
          this.checker.onSameFile(id, other);
          return [{ kind: 'service_share', id, services: [name] }];
        });
      },
      'delete all copies': () => redeploy(this.#hosts),
      'delete one copy': () => redeploy([this.#pick(this.#hosts)]),
      unmount: () => redeploy(this.#hosts, true),
    };
  }

  #restore(): void {
    if (this.#snapshot === undefined) return;
    this.checker.onRestored(this.#nodes().flatMap((node) => node.listTasks()));
    this.#world.restore(this.#snapshot);
    for (const node of this.#nodes())
      if (this.#world.store.node(node.id) === undefined) {
        node.uninstall();
        this.#world.nodes.delete(node.id);
        this.#join(node.host);
      }
  }

  /** No replica is stuck: with one service and all hosts up, the remedies of `status` make each run. */
  async #heal(): Promise<void> {
    await this.#pass(30_000);
    this.#remove('pg');
    if (this.#find(SHARER)) this.#remove(SHARER);
    await this.#pass(10_000);
    this.#deploy('db');
    this.#scale(REPLICAS_MAX);
    for (let round = 0; round < 8; round++) {
      await this.#pass(20_000);
      if (this.#findWaiting().length === 0) return;
      await this.#finish(this.#followRemedies());
    }
    this.checker.fail(`no way out: ${this.#findWaiting()}`);
  }

  #findWaiting(): string[] {
    const { id, spec: { mode } = {} } = this.#find('db') ?? {};
    const all = id === undefined ? [] : [...this.#world.store.tasksOfService(id)];
    const tasks = all.filter((one) => one.desiredState === 'running');
    const running = tasks.filter((task) => task.status.state === 'running' && this.#isUp(task));
    if (mode?.kind === 'replicated' && running.length === mode.replicas) return [];
    return ['db', ...tasks.map(({ status }) => status.error ?? status.state)];
  }

  async #followRemedies(): Promise<void> {
    for (const task of [...this.#world.store.tasks()]) {
      const { desiredState, status } = task;
      const isUp = this.#isUp(task);
      if (!['ready', 'running'].includes(desiredState) || (isUp && !status.error)) continue;
      const reason = (isUp && status.data?.wait?.reason) || 'node';
      this.checker.count(`wait: ${reason}`);
      const volume = volumeOf(task) ?? '';
      const nodes = this.#nodes().toSorted(
        (a, b) => Number(b.id === task.nodeId) - Number(a.id === task.nodeId),
      );
      if (reason === 'writer') {
        for (const node of nodes)
          for (const { owner, task: orphan } of node.host.listWriters(volume))
            if (owner !== node.id) node.kill(orphan.id);
        continue;
      }
      const newest = nodes.find(({ host }) =>
        this.checker.hasLastRow(nameReplica(task), volume, host.copies.get(volume)),
      );
      await this.#user.pin(nameReplica(task), (newest ?? nodes[0])?.id ?? '');
    }
  }

  #isUp({ nodeId }: TaskObject): boolean {
    return this.#world.store.node(nodeId as NodeId)?.state === 'ready';
  }

  #join(host: Host): void {
    const row = nodeOf(`${host.name}n${this.#ids++}`);
    this.#joining = host;
    this.#world.addNode({
      ...row,
      description: { ...row.description, hostname: host.name },
    });
  }

  #find(name: string) {
    return [...this.#world.store.services()].find(
      (one) => one.spec.name === name && !one.pendingDelete,
    );
  }

  #createSpec(name: string): ServiceSpec {
    const order = this.#pick(['stop-first', 'start-first'] as const);
    const spec: ServiceSpec = {
      name,
      labels: { ...(this.#hasLabel && { 'shoal.volumes': 'pinned' }), [NAMESPACE_LABEL]: 'shop' },
      mode: { kind: 'replicated', replicas: REPLICAS_MAX },
      task: { container: { image: 'good:1' }, restart: { delayMs: 1_000 } },
      // Without the label, start-first asks for two writers.
      update: { parallelism: 0, ...(this.#hasLabel && { order }) },
    };
    return withSource(spec, 'a');
  }

  #deploy(name: string, spec = this.#createSpec(name)): void {
    const id = `${name}${this.#ids++}x`.padEnd(25, '0') as ServiceId;
    if (!this.#find(name)) this.checker.onCreated(name, this.#giveUpUnsurveyed());
    this.#world.commit(() => (this.#find(name) ? [] : [{ kind: 'service_create', id, spec }]));
  }

  /**
   * A user who deploys despite the warning that a host did not respond gives up its copies that no pin names, and
   * their writers. Returns the other copies.
   */
  #giveUpUnsurveyed(): Copy[] {
    const all = [...this.#world.store.allPins()];
    const named = all.flatMap(({ pins }) => pins.flatMap(({ data }) => data));
    const pinned = all.flatMap(({ service, pins }) => pins.map(({ slot }) => `${service}.${slot}`));
    const unsurveyed = this.#user.unsurveyed.splice(0);
    return this.#hosts.flatMap((host) =>
      [...host.copies, ...host.unmounted].flatMap(([volume, copy]) => {
        if (!unsurveyed.includes(host.name) || named.includes(volume)) return copy;
        for (const { task } of host.listWriters(volume)) this.checker.abandon(task.id);
        this.checker.forgetUnpinned(volume, pinned);
        return [];
      }),
    );
  }

  #remove(name: string): void {
    this.#world.commit(() => {
      const id = this.#find(name)?.id;
      return id === undefined ? [] : [{ kind: 'service_remove', id }];
    });
  }

  #scale(replicas: number): void {
    for (const name of this.#find(SHARER) ? [...NAMES, SHARER] : NAMES)
      this.#update(name, (spec) => ({ ...spec, mode: { kind: 'replicated', replicas } }));
  }

  /** An `edit` that returns nothing rolls back. */
  #update(name: string, edit: (spec: ServiceSpec) => ServiceSpec | undefined): void {
    this.#world.commit(() => {
      const service = this.#find(name);
      if (service === undefined) return [];
      const { id, version } = service;
      const spec = edit(service.spec);
      return [{ kind: 'service_update', id, version, authFrom: 'spec', ...(spec && { spec }) }];
    });
  }

  #nodes(): DataNode[] {
    return [...this.#world.nodes.values()] as DataNode[];
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#world.prng.nextBelow(Math.max(1, items.length))] as Item;
  }

  #repeat(everyMs: number, act: () => void): void {
    this.#world.time.after(everyMs, () => {
      act();
      this.#repeat(everyMs, act);
    });
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((done) => this.#world.time.after(ms, done));
  }

  async #finish(work: unknown): Promise<void> {
    let isDone = false;
    const done = Promise.resolve(work).finally(() => {
      isDone = true;
    });
    await Promise.all([done, this.#until(() => isDone)]);
  }

  #pass(ms: number): Promise<void> {
    const endMs = this.#world.time.nowMs + ms;
    return this.#until(() => this.#world.time.nowMs >= endMs);
  }

  async #until(isDone: () => boolean): Promise<void> {
    const { time } = this.#world;
    while (!isDone()) {
      time.run(time.nowMs + SLICE_MS);
      await new Promise(setImmediate);
    }
  }
}

function withSource(spec: ServiceSpec, source: string): ServiceSpec {
  const mounts = [{ type: 'volume', source: `${source}-{{.Task.Slot}}`, target: '/data' }] as const;
  return { ...spec, task: { ...spec.task, container: { ...spec.task.container, mounts } } };
}
