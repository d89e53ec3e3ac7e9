import type { ViewChange } from '../../../src/control/orchestrate/core/view.ts';
import type { CommandBody } from '../../../src/control/store/core/command.ts';
import {
  compareTaskStates,
  isTerminal,
  type ServiceObject,
  type TaskObject,
} from '../../../src/model/service-model.ts';
import type { NodeId, ServiceId, TaskId } from '../../../src/model/swarm-model.ts';
import { Violation } from '../raft/violation.ts';
import type { SimNode } from './node.ts';
import { RunChecker } from './runs.ts';
import type { ClusterWorld } from './world.ts';

/** Nodes unreachable within this time may still run tasks that were replaced. */
const UNREACHABLE_MS = 75_000;

/** Checks invariants at each change. */
export class Checker {
  readonly #world: ClusterWorld;
  /** Tasks with a running process, by slot. */
  readonly #running = new Map<string, Map<TaskId, { task: TaskObject; node: SimNode }>>();
  /** Replacement tasks of slots that an update has stopped. */
  readonly #replaced = new Map<ServiceId, Map<string, TaskId>>();
  /** Tasks whose node had been down, or running ones whose node was drained with start-first, when another task of their slot was created; of a job, at any time. */
  readonly #standby = new Set<TaskId>();
  /** The original of each task that a move has created. The two may run together, and count as one. */
  readonly #moves = new Map<TaskId, TaskId>();
  /** When nodes were last down in the store. */
  readonly #downMs = new Map<NodeId, number>();
  readonly runs = new RunChecker();
  readonly services = new Set<ServiceId>();
  replacements = 0;
  restarts = 0;
  doubles = 0;

  constructor(world: ClusterWorld) {
    this.#world = world;
  }

  onChanges(changes: readonly ViewChange[], commands: readonly CommandBody[]): void {
    const slots = new Map<string, TaskObject>();
    for (const change of changes) {
      if (change.table === 'service') this.#onService(change.before, change.after);
      if (change.table === 'node' && change.before?.state === 'down')
        this.#downMs.set(change.before.id, this.#world.time.nowMs);
      if (change.table === 'node' && change.after?.state === 'down')
        for (const task of this.#world.store.tasksOnNode(change.after.id))
          if (task.jobIteration !== undefined && /starting|running/.test(task.status.state))
            this.#standby.add(task.id);
      if (change.table !== 'task') continue;
      const { before, after } = change;
      if (!before && after) this.#onCreated(after);
      if (before && after) checkProgress(before, after);
      if (after !== undefined) slots.set(slotOf(after), after);
    }
    this.#countUpdates(commands);
    for (const task of slots.values()) this.#checkSlot(task);
  }

  #onCreated(task: TaskObject): void {
    const { store, time } = this.#world;
    if (task.movedFrom !== undefined) this.#moves.set(task.id, task.movedFrom);
    for (const other of store.tasksOfService(task.serviceId)) {
      const { id, nodeId, status } = other;
      if (!nodeId || slotOf(other) !== slotOf(task) || id === task.id) continue;
      // The node may have returned while the command was committed.
      const wasDown = time.nowMs - (this.#downMs.get(nodeId) ?? -Infinity) < 1_000;
      if (wasDown || store.node(nodeId)?.state === 'down') this.#standby.add(id);
      const isDrained = store.node(nodeId)?.spec.availability === 'drain';
      if (isDrained && status.state === 'running' && isStartFirst(store.service(task.serviceId)))
        this.#standby.add(id);
    }
  }

  #onService(before: ServiceObject | undefined, after: ServiceObject | undefined): void {
    this.runs.onService(before, after);
    const id = (after ?? before)?.id;
    if (id === undefined) return;
    if (after !== undefined) {
      this.services.add(id);
      return;
    }
    this.services.delete(id);
    if (before?.pendingDelete !== true) throw new Violation(`service ${id} disappeared`);
    if ([...this.#world.store.tasksOfService(id)].length > 0)
      throw new Violation(`service ${id} purged before its tasks`);
  }

  /** A slot has one task desired to run; two during a start-first update. Standby tasks do not count. */
  #checkSlot(task: TaskObject): void {
    const { store } = this.#world;
    const service = store.service(task.serviceId);
    const wanted = [...store.tasksOfService(task.serviceId)].filter(
      (other) =>
        slotOf(other) === slotOf(task) &&
        !this.#standby.has(other.id) &&
        (other.desiredState === 'running' || other.desiredState === 'complete') &&
        !isTerminal(other.status.state),
    );
    // Its node suspends a predecessor, which therefore stays desired. `onRunning` checks the processes.
    const unreplaced = wanted.filter(
      ({ id }) =>
        !wanted.some(({ switchover }) => switchover?.from === id && switchover.stage !== 'prepare'),
    );
    if (this.#countApartFromMoves(unreplaced) < 2) return;
    const specs = new Set(unreplaced.map(({ specVersion }) => specVersion));
    if (isStartFirst(service) && unreplaced.length === 2 && specs.size === 2) return;
    throw new Violation(
      `${slotOf(task)} has ${wanted.length} tasks desired to run: ${wanted.map(({ id }) => id).join(' ')}`,
    );
  }

  #countApartFromMoves(tasks: readonly TaskObject[]): number {
    return tasks.filter(({ id }) => !tasks.some((other) => other.id === this.#moves.get(id)))
      .length;
  }

  /** Counts the slots that an update stops at the same time. */
  #countUpdates(commands: readonly CommandBody[]): void {
    const { store } = this.#world;
    for (const [i, command] of commands.entries()) {
      if (command.kind === 'task_switchover' && command.switchover?.stage === 'switch')
        this.#onOrdered(command.id);
      if (command.kind !== 'task_create') continue;
      const task = store.task(command.task.id);
      if (task === undefined) continue;
      const before = commands[i - 1];
      const old = before?.kind === 'task_desired' ? store.task(before.id) : undefined;
      const service = store.service(task.serviceId);
      const isRestart = old !== undefined && isTerminal(old.status.state);
      if (isRestart) this.restarts++;
      const node = old?.nodeId && store.node(old.nodeId);
      if (old === undefined || service === undefined || slotOf(old) !== slotOf(task)) continue;
      if (isRestart || old.specVersion === task.specVersion) continue;
      // Tasks that violate constraints are stopped regardless of the update's parallelism.
      if (old.status.message === 'task rejected by constraint enforcer') continue;
      if (!node || node.state === 'down' || node.spec.availability === 'drain') continue;
      if (task.specVersion !== service.specVersion || old.status.state !== 'running') continue;
      this.#onReplaced(service, task);
    }
  }

  #onOrdered(id: TaskId): void {
    const { store } = this.#world;
    const task = store.task(id);
    const service = task && store.service(task.serviceId);
    const old = task?.switchover && store.task(task.switchover.from);
    if (!service || task.specVersion !== service.specVersion || old?.status.state !== 'running')
      return;
    const node = old.nodeId && store.node(old.nodeId);
    if (node && node.state !== 'down' && node.spec.availability !== 'drain')
      this.#onReplaced(service, task);
  }

  #onReplaced(service: ServiceObject, task: TaskObject): void {
    this.replacements++;
    const slots = this.#replaced.get(service.id) ?? new Map<string, TaskId>();
    this.#replaced.set(service.id, slots);
    slots.set(slotOf(task), task.id);
    const { store } = this.#world;
    for (const [slot, id] of slots) {
      const row = store.task(id);
      const node = row?.nodeId && store.node(row.nodeId);
      const isOver =
        row === undefined ||
        row.specVersion !== service.specVersion ||
        compareTaskStates(row.status.state, 'running') >= 0 ||
        compareTaskStates(row.desiredState, 'running') > 0 ||
        node?.state === 'down';
      if (isOver) slots.delete(slot);
    }
    const isRollback = service.updateStatus?.state.startsWith('rollback') ?? false;
    const config = isRollback ? service.spec.rollback : service.spec.update;
    const usual = 'shoal.http.host' in service.spec.labels ? 'start-first' : 'stop-first';
    const { parallelism = 1, order = usual } = config ?? {};
    if (order === 'stop-first' && parallelism > 0 && slots.size > parallelism)
      throw new Violation(
        `an update of ${service.spec.name} has stopped ${slots.size} slots instead of ${parallelism}: ${[...slots.values()].join(' ')}`,
      );
  }

  onRunning(node: SimNode, task: TaskObject, isRunning: boolean): void {
    const slot = slotOf(task);
    const running = this.#running.get(slot) ?? new Map();
    this.#running.set(slot, running);
    if (!isRunning) {
      running.delete(task.id);
      return;
    }
    running.set(task.id, { task, node });
    this.runs.onStarted(task);
    if (isStartFirst(this.#world.store.service(task.serviceId))) return;
    const nowMs = this.#world.time.nowMs;
    const known = [...running.values()].filter(
      (one) => one.node.isReachable && nowMs - one.node.unreachableAtMs > UNREACHABLE_MS,
    );
    if (this.#countApartFromMoves(known.map((one) => one.task)) > 1) {
      this.doubles++;
      throw new Violation(
        `${slot} has ${known.length} processes: ${known.map((one) => `${one.task.id} on ${one.node.id}`).join(', ')}`,
      );
    }
  }

  /** Tasks of a service with a running process. */
  runningOf(id: ServiceId): readonly { task: TaskObject; node: SimNode }[] {
    return [...this.#running.values()].flatMap((slot) =>
      [...slot.values()].filter(({ task }) => task.serviceId === id),
    );
  }

  get runningServices(): ReadonlySet<ServiceId> {
    const ids = new Set<ServiceId>();
    for (const slot of this.#running.values())
      for (const { task } of slot.values()) ids.add(task.serviceId);
    return ids;
  }
}

function checkProgress(before: TaskObject, after: TaskObject): void {
  const wasSuspended = (after.status.suspensions ?? 0) > (before.status.suspensions ?? 0);
  if (compareTaskStates(after.status.state, before.status.state) < 0 && !wasSuspended)
    throw new Violation(
      `observed state of ${after.id} moved from ${before.status.state} back to ${after.status.state}`,
    );
  if (compareTaskStates(after.desiredState, before.desiredState) < 0)
    throw new Violation(
      `desired state of ${after.id} moved from ${before.desiredState} back to ${after.desiredState}`,
    );
  if (before.nodeId !== undefined && before.nodeId !== after.nodeId)
    throw new Violation(`task ${after.id} moved from ${before.nodeId} to ${after.nodeId}`);
}

function isStartFirst(service: ServiceObject | undefined): boolean {
  const { update, rollback, labels = {} } = service?.spec ?? {};
  const usual = 'shoal.http.host' in labels ? 'start-first' : 'stop-first';
  return (update?.order ?? usual) === 'start-first' || rollback?.order === 'start-first';
}

export function slotOf({
  serviceId,
  slot,
  nodeId,
}: Pick<TaskObject, 'serviceId' | 'slot'> & { readonly nodeId?: NodeId }): string {
  return `${serviceId} ${slot > 0 ? slot : nodeId}`;
}
