import { addCount, setOrDelete } from '../../../base/collections.ts';
import { type Placement, parseConstraint, satisfies } from '../../../model/constraint.ts';
import { readLabel } from '../../../model/labels.ts';
import {
  compareTaskStates,
  isTerminal,
  NODE_TASKS_MAX,
  type TaskObject,
  type TaskSpec,
} from '../../../model/service-model.ts';
import { constraintOfSite } from '../../../model/sites.ts';
import type {
  GenericResource,
  Labels,
  NodeId,
  NodeObject,
  ServiceId,
  TaskId,
} from '../../../model/swarm-model.ts';
import { isFailedState } from '../../../model/task-predicates.ts';
import { findReplacedInPlace } from '../../../model/updates/switchover.ts';

/** Failures of a service on a node count for this time. */
export const FAILURES_WINDOW_MS = 5 * 60_000;
/** Nodes with this many recent failures are chosen last. */
export const FAILURES_TOLERATED = 5;
/** Limit of the failures stored per service and node. */
const FAILURES_MAX = 64;

/**
 * Counts the active tasks of each service on each node. The scheduler asks all nodes about one service, so it reads one
 * small map instead of one for each node.
 */
type ActiveTasks = Map<ServiceId, Map<NodeLoad, number>>;

/** The tasks, resource reservations and host ports on one node, as the scheduler sees them. */
export class NodeLoad {
  node: NodeObject | undefined;
  /** Tasks desired to run or to complete. */
  activeTasks = 0;
  nanoCpus = 0;
  memoryBytes = 0;
  /** Tasks per published port (`tcp:80`); more than one only while a task is being replaced. */
  readonly hostPorts = new Map<string, number>();
  readonly #discrete = new Map<string, number>();
  readonly #named = new Map<string, number>();
  readonly #failures = new Map<string, number[]>();
  readonly #active: ActiveTasks;
  readonly #tasks = new Map<TaskId, TaskObject>();
  /** The tasks that replace another one in place, by that one's ID. */
  readonly #successors = new Map<TaskId, Map<TaskId, TaskObject>>();

  constructor(active: ActiveTasks) {
    this.#active = active;
  }

  /** A successor and the task that it replaces in place never run together, so they count as the larger of the two. */
  add(task: TaskObject, sign: 1 | -1): void {
    this.#count(task, sign);
    const from = findReplacedInPlace(task);
    const partners = [
      from && this.#tasks.get(from),
      ...(this.#successors.get(task.id)?.values() ?? []),
    ];
    for (const partner of partners)
      if (partner !== undefined) this.#count(findOverlap(task, partner), sign > 0 ? -1 : 1);
    const present = sign > 0 ? task : undefined;
    setOrDelete(this.#tasks, task.id, present);
    if (from === undefined) return;
    const successors = this.#successors.getOrInsertComputed(
      from,
      () => new Map<TaskId, TaskObject>(),
    );
    setOrDelete(successors, task.id, present);
    if (successors.size === 0) this.#successors.delete(from);
  }

  #count(task: TaskObject, sign: 1 | -1): void {
    if (isActive(task)) {
      this.activeTasks += sign;
      const byNode = this.#active.getOrInsertComputed(
        task.serviceId,
        () => new Map<NodeLoad, number>(),
      );
      addCount(byNode, this, sign);
      if (byNode.size === 0) this.#active.delete(task.serviceId);
    }
    const { nanoCpus = 0, memoryBytes = 0 } = task.spec.resources?.reservations ?? {};
    this.nanoCpus += sign * nanoCpus;
    this.memoryBytes += sign * memoryBytes;
    for (const key of hostPortsOf(task)) addCount(this.hostPorts, key, sign);
    for (const resource of task.assignedResources ?? []) {
      if (resource.kind === 'named')
        addCount(this.#named, `${resource.name}=${resource.value}`, sign);
      else addCount(this.#discrete, resource.name, sign * resource.value);
    }
  }

  activeOf(service: ServiceId): number {
    return this.#active.get(service)?.get(this) ?? 0;
  }

  /** Reserved share of CPUs or memory, whichever is larger, from 0 to 1. */
  get share(): number {
    const { nanoCpus = 0, memoryBytes = 0 } = this.node?.description ?? {};
    const cpus = nanoCpus > 0 ? this.nanoCpus / nanoCpus : 0;
    return Math.max(cpus, memoryBytes > 0 ? this.memoryBytes / memoryBytes : 0);
  }

  isReserved(name: string, value: string): boolean {
    return this.#named.has(`${name}=${value}`);
  }

  /** @returns Generic resources to assign; `undefined` if too few are free. */
  choose(wanted: readonly GenericResource[]): readonly GenericResource[] | undefined {
    const chosen: GenericResource[] = [];
    for (const want of wanted) {
      // Docker's API allows only discrete reservations.
      if (want.kind !== 'discrete') return undefined;
      const got = this.#chooseOne(want.name, want.value);
      if (got === undefined) return undefined;
      chosen.push(...got);
    }
    return chosen;
  }

  #chooseOne(name: string, value: number): readonly GenericResource[] | undefined {
    const offered = (this.node?.description.genericResources ?? []).filter(
      (resource) => resource.name === name,
    );
    const free = offered.filter(
      (resource) => resource.kind === 'named' && !this.isReserved(name, resource.value),
    );
    if (free.length > 0) return free.length >= value ? free.slice(0, value) : undefined;
    const [first] = offered;
    if (first?.kind !== 'discrete') return undefined;
    const left = first.value - (this.#discrete.get(name) ?? 0);
    return value > 0 && left >= value ? [{ kind: 'discrete', name, value }] : undefined;
  }

  noteFailure(task: TaskObject, atMs: number): void {
    const key = failureKey(task);
    const times = this.#failures.get(key) ?? [];
    const recent = times.filter((at) => atMs - at < FAILURES_WINDOW_MS).slice(1 - FAILURES_MAX);
    this.#failures.set(key, [...recent, atMs]);
    for (const [other, ats] of this.#failures)
      if (ats.every((at) => atMs - at >= FAILURES_WINDOW_MS)) this.#failures.delete(other);
  }

  recentFailures(task: TaskObject, nowMs: number): number {
    if (this.#failures.size === 0) return 0;
    const times = this.#failures.get(failureKey(task)) ?? [];
    return times.filter((at) => nowMs - at <= FAILURES_WINDOW_MS).length;
  }
}

/** Returns a task that uses only what both tasks do. Ports and named resources are either free or not, however often they count. */
function findOverlap(a: TaskObject, b: TaskObject): TaskObject {
  const [own, other] = [a, b].map(({ spec }) => spec.resources?.reservations);
  const reservations = {
    nanoCpus: Math.min(own?.nanoCpus ?? 0, other?.nanoCpus ?? 0),
    memoryBytes: Math.min(own?.memoryBytes ?? 0, other?.memoryBytes ?? 0),
  };
  const assignedResources = (a.assignedResources ?? []).flatMap((one) => {
    const twin = b.assignedResources?.find(({ name }) => name === one.name);
    return one.kind === 'discrete' && twin?.kind === 'discrete'
      ? { ...one, value: Math.min(one.value, twin.value) }
      : [];
  });
  const spec = { container: a.spec.container, resources: { reservations } };
  return { ...(isActive(a) ? b : a), spec, ports: [], assignedResources };
}

/** The loads of all nodes, updated incrementally with each task change. */
export class NodeLoads {
  readonly #loads = new Map<NodeId, NodeLoad>();
  readonly #active: ActiveTasks = new Map();
  /** The nodes that satisfy each site's constraint. Cleared when any node changes. */
  readonly #bySite = new Map<string, readonly (NodeLoad & { readonly node: NodeObject })[]>();
  #nodeChanges = 0;
  #reservationChanges = 0;

  /**
   * Returns a number that grows whenever a filter may judge a node differently for a task without host ports.
   *
   * @param hasReservations The task reserves resources, so other tasks' reservations count too.
   */
  revision(hasReservations: boolean): number {
    return this.#nodeChanges + (hasReservations ? this.#reservationChanges : 0);
  }

  get(id: NodeId): NodeLoad | undefined {
    return this.#loads.get(id);
  }

  /** Nodes of the swarm, in order of insertion. */
  *all(): IterableIterator<NodeLoad & { readonly node: NodeObject }> {
    for (const load of this.#loads.values())
      if (load.node !== undefined) yield load as NodeLoad & { readonly node: NodeObject };
  }

  /**
   * Returns the nodes of a service's site if its placement requires one, and else all. The tasks of an offline site are
   * tried again after most changes, which must not cost time for every other site.
   */
  candidates(labels: Labels, placement: Placement | undefined) {
    const site = readLabel('shoal.site', labels);
    const text = site && constraintOfSite(site);
    if (text === undefined || !placement?.constraints?.includes(text)) return this.all();
    const loads = this.#bySite.getOrInsertComputed(text, () => {
      const parsed = parseConstraint(text);
      return [...this.all()].filter(
        ({ node }) => typeof parsed === 'string' || satisfies(node, parsed),
      );
    });
    // Without a node, the constraint is what explains a pending task.
    return loads.length === 0 ? this.all() : loads.values();
  }

  /** Drops removed nodes without active tasks. */
  prune(isNode: (id: NodeId) => boolean): void {
    for (const [id, load] of this.#loads)
      if (load.node === undefined && load.activeTasks === 0 && !isNode(id)) this.#loads.delete(id);
  }

  setNode(id: NodeId, node: NodeObject | undefined): void {
    this.#of(id).node = node;
    this.#bySite.clear();
    this.#nodeChanges++;
  }

  move(before: TaskObject | undefined, after: TaskObject | undefined): void {
    if (before !== undefined && usesResources(before)) this.#add(before, -1);
    if (after !== undefined && usesResources(after)) this.#add(after, 1);
  }

  #add(task: TaskObject & { readonly nodeId: NodeId }, sign: 1 | -1): void {
    const load = this.#of(task.nodeId);
    const wasFull = load.activeTasks >= NODE_TASKS_MAX;
    load.add(task, sign);
    if (wasFull !== load.activeTasks >= NODE_TASKS_MAX) this.#nodeChanges++;
    if (reservesResources(task.spec) || task.assignedResources?.length) this.#reservationChanges++;
  }

  /**
   * Updates the load and counts failures.
   * @param nowMs When the change was received.
   */
  change(before: TaskObject | undefined, after: TaskObject | undefined, nowMs: number): void {
    this.move(before, after);
    if (after === undefined || after.slot === 0 || after.nodeId === undefined) return;
    const { state } = after.status;
    if (isFailedState(state) && before?.status.state !== state)
      this.#of(after.nodeId).noteFailure(after, Math.min(after.endedAtMs ?? nowMs, nowMs));
  }

  #of(id: NodeId): NodeLoad {
    return this.#loads.getOrInsertComputed(id, () => new NodeLoad(this.#active));
  }
}

/** Desired to run or to complete. */
export function isActive(task: TaskObject): boolean {
  return compareTaskStates(task.desiredState, 'complete') <= 0;
}

/** Docker's CLI sends empty reservations for a service that has none. */
export function reservesResources({ resources }: TaskSpec): boolean {
  const { nanoCpus = 0, memoryBytes = 0, generic = [] } = resources?.reservations ?? {};
  return nanoCpus > 0 || memoryBytes > 0 || generic.length > 0;
}

/** Resources are reserved from assignment until the task has ended. A suspended task keeps them, since it may resume. */
function usesResources(task: TaskObject): task is TaskObject & { readonly nodeId: NodeId } {
  return (
    task.nodeId !== undefined &&
    compareTaskStates(task.status.state, 'assigned') >= 0 &&
    !isTerminal(task.status.state)
  );
}

export function hostPortsOf(task: Pick<TaskObject, 'ports'>): readonly string[] {
  return task.ports
    .filter(({ publishMode, publishedPort = 0 }) => publishMode === 'host' && publishedPort > 0)
    .map(({ protocol, publishedPort }) => `${protocol}:${publishedPort}`);
}

function failureKey({ serviceId, specVersion }: TaskObject): string {
  return `${serviceId} ${specVersion}`;
}
