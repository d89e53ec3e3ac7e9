import type { ViewChange } from '../../../src/control/orchestrate/core/view.ts';
import type { CommandBody } from '../../../src/control/store/core/command.ts';
import { findPin } from '../../../src/model/pins.ts';
import type { ServiceSpec, TaskObject } from '../../../src/model/service-model.ts';
import type { NodeId, ServiceId, TaskId } from '../../../src/model/swarm-model.ts';
import { Violation } from '../raft/violation.ts';
import { Nemesis } from './nemesis.ts';
import type { SimNode } from './node.ts';
import { conditionsOf } from './run.ts';
import { ClusterWorld, type OrchestratorClass } from './world.ts';

const NAMES = ['db', 'queue'];
const FAULTS_MS = 90_000;
const CONVERGE_MS = 300_000;

/** Follows where each replica's data is by the processes that have run and the user's commands, without the store's pins. */
class DataChecker {
  readonly counts = { returns: 0, releases: 0, moves: 0 };
  readonly #world: ClusterWorld;
  readonly #homes = new Map<string, NodeId>();
  readonly #writers = new Map<string, TaskId>();
  /** The user has given these tasks up. Their nodes may be cut off, and still start them. */
  readonly #abandoned = new Set<TaskId>();

  constructor(world: ClusterWorld) {
    this.#world = world;
    const { checker } = world;
    const onRunning = checker.onRunning.bind(checker);
    const onChanges = checker.onChanges.bind(checker);
    checker.onRunning = (...event) => {
      this.#onRunning(...event);
      onRunning(...event);
    };
    checker.onChanges = (...event) => {
      this.#onChanges(...event);
      onChanges(...event);
    };
  }

  #onRunning(node: SimNode, task: TaskObject, isRunning: boolean): void {
    if (!NAMES.includes(task.serviceName)) return;
    const replica = `${task.serviceName}.${task.slot}`;
    const place = `${replica} on ${node.id}`;
    if (!isRunning) {
      this.#writers.delete(place);
      return;
    }
    if (this.#writers.has(place)) throw new Violation(`two processes write the data of ${place}`);
    this.#writers.set(place, task.id);
    if (this.#abandoned.has(task.id)) return;
    const home = this.#homes.get(replica);
    if (home !== undefined && home !== node.id)
      throw new Violation(`${place} runs without its data, which is on ${home}`);
    if (home !== undefined) this.counts.returns++;
    this.#homes.set(replica, node.id);
  }

  #onChanges(changes: readonly ViewChange[], commands: readonly CommandBody[]): void {
    for (const command of commands) {
      if (command.kind !== 'volume_pin' || changes.length === 0) continue;
      const { service, slot, nodeId } = command;
      if (nodeId === undefined) this.#homes.delete(`${service}.${slot}`);
      else this.#homes.set(`${service}.${slot}`, nodeId);
      this.counts[nodeId === undefined ? 'releases' : 'moves']++;
      for (const node of this.#world.nodes.values())
        for (const task of [
          ...this.#world.store.tasksOnNode(node.id),
          ...[...node.containers.values()].map((one) => one.task),
        ])
          if (task.serviceName === service && task.slot === slot && !isUp(this.#world, node))
            this.#abandoned.add(task.id);
    }
  }
}

const isUp = ({ store }: ClusterWorld, { id }: SimNode) =>
  (store.node(id)?.state ?? 'down') !== 'down';

/** Runs pinned services through the faults of `Nemesis`, new deployments, releases and moves. */
export function runPinSeed(
  seed: number,
  orchestrator: OrchestratorClass,
  trace?: typeof console.log,
) {
  const world = new ClusterWorld(seed, { orchestrator, conditions: conditionsOf(seed), trace });
  const data = new DataChecker(world);
  try {
    simulate(world);
    return { ...data.counts, failure: undefined };
  } catch (error) {
    return { ...data.counts, failure: error instanceof Violation ? error.message : `${error}` };
  }
}

function simulate(world: ClusterWorld): void {
  const { prng, time, store } = world;
  const nemesis = new Nemesis(world);
  const pick = <Item>(items: readonly Item[]) => items[prng.nextBelow(items.length)] as Item;
  const find = (name: string) =>
    [...store.services()].find((one) => one.spec.name === name && !one.pendingDelete);
  let ids = 0;
  const deploy = (name: string) =>
    world.commit(() => {
      const old = find(name);
      const id = `${name}${ids++}x`.padEnd(25, '0') as ServiceId;
      const spec = createSpec(name, 1 + prng.nextBelow(3), pick(['stop-first', 'start-first']));
      const create = { kind: 'service_create', id, spec } as const;
      return old ? [{ kind: 'service_remove', id: old.id }, create] : [create];
    });
  const repin = (nodeId: NodeId | undefined) => {
    const [service, slot] = [pick(NAMES), 1 + prng.nextBelow(3)];
    const copiedVersion = findPin(store.pinsOf(service), slot)?.version;
    if (copiedVersion === undefined) return;
    const move = nodeId === undefined ? {} : { nodeId, copiedVersion };
    time.after(prng.nextBelow(3_000), () =>
      world.commit(() => [{ kind: 'volume_pin', service, slot, ...move }]),
    );
  };
  const acts = [
    () => deploy(pick(NAMES)),
    () => repin(undefined),
    () => repin(pick([...world.nodes.keys()])),
  ];

  world.changeLeader(10);
  for (let i = 3 + prng.nextBelow(3); i > 0; i--) nemesis.addNode();
  for (const name of NAMES) deploy(name);
  for (let i = 10 + prng.nextBelow(40); i > 0; i--)
    time.at(2_000 + prng.nextFloat() * (FAULTS_MS - 2_000), () =>
      prng.chance(0.4) ? pick(acts)() : nemesis.injectFault(),
    );
  time.at(FAULTS_MS + 35_000, () => nemesis.heal());
  time.run(FAULTS_MS + 36_000);

  // Every replica runs again, unless its node was removed.
  const findFault = () =>
    NAMES.flatMap((name) => find(name) ?? []).flatMap(({ id, spec: { name, mode } }) => {
      const wanted = [...store.tasksOfService(id)].filter((one) => one.desiredState === 'running');
      const settled = wanted.filter(
        ({ status }) => status.state === 'running' || status.error?.endsWith('was removed'),
      );
      const isDone = mode.kind === 'replicated' && settled.length === mode.replicas;
      return isDone ? [] : `${name}: ${wanted.map(({ status }) => status.error ?? status.state)}`;
    })[0];
  if (!time.run(time.nowMs + CONVERGE_MS, () => findFault() === undefined, 500))
    throw new Violation(`no convergence: ${findFault()}`);
}

function createSpec(
  name: string,
  replicas: number,
  order: 'stop-first' | 'start-first',
): ServiceSpec {
  const mounts = [{ type: 'volume', source: `${name}-{{.Task.Slot}}`, target: '/data' }] as const;
  return {
    name,
    labels: { 'shoal.volumes': 'pinned' },
    mode: { kind: 'replicated', replicas },
    task: { container: { image: 'good:1', mounts }, restart: { delayMs: 1_000 } },
    update: { parallelism: 0, order },
  };
}
