/**
 * Store rules for pins, which bind a replica (a service name and slot number) to the node that holds its volumes.
 *
 * Without a pin, a database that is rescheduled after an outage would start on an empty volume. `withPins`
 * post-processes each command's changes, and pins a replica when its task is assigned. A pin also holds "claims": the
 * identity and minimum version of each volume. Claims are learned from task status reports and copied into tasks, so
 * that a node can verify its data without a manager. `changePin` handles a user's move or release.
 *
 * Invariants:
 * - A pin is written atomically with the assignment, so no leader change can separate the two.
 * - Each assignment increments the pin's version. A move commits only if the version did not change during the copy.
 * - Pins are keyed by service name, and outlive the service.
 *
 * See ADR 54.
 */

import { compareText, groupBy } from '../../../base/collections.ts';
import { CLAIMS_MAX } from '../../../model/data-values.ts';
import { isDisposable } from '../../../model/lasting-data.ts';
import {
  findPin,
  hasPinLabel,
  isClaimOf,
  isPinned,
  listData,
  listIdentified,
  listWrites,
  type Pin,
  type PinChange,
  type ServicePins,
  SHARERS_PER_SERVICE_MAX,
  toMounting,
  withImageVolumes,
} from '../../../model/pins.ts';
import {
  compareTaskStates,
  isTerminal,
  type ServiceObject,
  type TaskObject,
} from '../../../model/service-model.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import { isWanted } from '../../../model/task-predicates.ts';
import type { SingleCommand } from './command.ts';
import { type CommandOf, change, type Decision, existing, touched } from './decision.ts';
import { taskOf } from './grant-terms.ts';
import {
  chooseCopies,
  claimExisting,
  claimNew,
  closeClaims,
  projectClaims,
  recordStart,
  retireReplaced,
} from './pin-claims.ts';
import { listTaskAddresses } from './pinned-addresses.ts';
import { exhausted, invalid, precondition } from './refuse.ts';
import type { ReadonlyState, StoreChange } from './state.ts';

/**
 * Maximum number of services with pins, which bind replicas to the nodes that hold their volumes. It is twice the limit
 * on services, because pins are kept after their service is removed.
 */
const PINNED_SERVICES_MAX = 8_192;

const wasAssigned = ({ nodeId, status }: TaskObject) =>
  nodeId !== undefined && compareTaskStates(status.state, 'assigned') >= 0;
const mayRun = (task: TaskObject) => wasAssigned(task) && !isTerminal(task.status.state);

const hasRun = ({ runningAtMs, status }: TaskObject) =>
  runningAtMs !== undefined || status.state === 'complete';
const isSame = (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b);

export function isServicePinned(state: ReadonlyState, service: ServiceObject | undefined): boolean {
  return service !== undefined && isPinned(service, state.row('pin', service.spec.name));
}

export function findPinOfTask(state: ReadonlyState, task: TaskObject): Pin | undefined {
  const pin = findPin(state.row('pin', task.serviceName), task.slot);
  return pin && isServicePinned(state, state.row('service', task.serviceId)) ? pin : undefined;
}

class PinEdit {
  readonly #state: ReadonlyState;
  readonly #name: string;
  readonly #pins: Map<number, Pin>;

  constructor(state: ReadonlyState, name: string) {
    this.#state = state;
    this.#name = name;
    this.#pins = new Map(state.row('pin', name)?.pins.map((pin) => [pin.slot, pin]));
  }

  get row(): ServicePins | undefined {
    const pins = [...this.#pins.values()].sort((a, b) => a.slot - b.slot);
    return pins.length === 0 ? undefined : { service: this.#name, pins };
  }

  set(slot: number, nodeId: NodeId, movedFrom?: NodeId): void {
    const before = this.#pins.get(slot);
    const node = this.#state.row('node', nodeId);
    this.#pins.set(slot, {
      slot,
      nodeId,
      hostname: node?.description.hostname ?? nodeId,
      data: before?.data ?? [],
      version: this.#state.version + 1,
      ...(movedFrom !== undefined && { movedFrom }),
      ...(before?.claims && { claims: before.claims }),
      ...(before?.sharedWith && { sharedWith: before.sharedWith }),
      ...(before?.addresses && { addresses: before.addresses }),
      ...(before?.imageVolumes && { imageVolumes: before.imageVolumes }),
      ...(before?.isAdopted && { isAdopted: true }),
    });
  }

  update(slot: number, edit: (pin: Pin) => Pin): void {
    const pin = this.#pins.get(slot);
    if (pin !== undefined) this.#pins.set(slot, edit(pin));
  }

  get(slot: number): Pin | undefined {
    return this.#pins.get(slot);
  }

  delete(slot: number): void {
    this.#pins.delete(slot);
  }

  /**
   * Records each replica's volumes and bind mounts in its pin (its binding to a node). If the service's spec no longer
   * mounts any, the pin keeps its previous list, because that data still exists on the node.
   */
  recordData({ spec }: ServiceObject, slots: Iterable<number> = [...this.#pins.keys()]): void {
    for (const slot of slots) {
      const pin = this.#pins.get(slot);
      const data = pin ? listData(withImageVolumes(spec, pin), slot) : [];
      if (pin !== undefined && data.length > 0) this.#pins.set(slot, { ...pin, data });
    }
  }

  /** The next task of the replica mounts the same volumes, also if the engine has chosen their names. */
  recordImageVolumes({ slot, nodeId, status }: TaskObject): void {
    const [found, pin] = [status.data?.imageVolumes, this.#pins.get(slot)];
    if (found === undefined || pin === undefined || pin.nodeId !== nodeId) return;
    const known = pin.imageVolumes ?? [];
    const added = found.filter((one) => !known.some(({ target }) => target === one.target));
    if (added.length > 0)
      this.#pins.set(slot, { ...pin, imageVolumes: [...known, ...added].slice(-CLAIMS_MAX) });
  }

  /** Remembers a task's overlay addresses for the next task of its replica. */
  recordAddresses(task: TaskObject): void {
    const addresses = listTaskAddresses(this.#state, task);
    if (addresses.length > 0) this.update(task.slot, (pin) => ({ ...pin, addresses }));
  }

  /** When an existing service becomes pinned, pins each replica to the node where it runs, or last ran. */
  adopt(service: ServiceObject, except?: number): void {
    const tasks = listTasks(this.#state, service).filter(
      (task) => wasAssigned(task) && task.desiredState !== 'remove' && task.slot !== except,
    );
    for (const [slot, rows] of groupBy(tasks, (task) => task.slot)) {
      const wasRunning = ({ runningAtMs }: TaskObject) => runningAtMs !== undefined;
      const task =
        rows.find((one) => isWanted(one) && mayRun(one) && wasRunning(one)) ??
        rows.findLast(wasRunning) ??
        rows.findLast(mayRun) ??
        rows.findLast(({ status }) => status.state === 'failed' || status.state === 'complete');
      if (task?.nodeId === undefined || task.nodeId === this.#pins.get(slot)?.nodeId) continue;
      this.set(slot, task.nodeId);
      this.recordImageVolumes(task);
      if (!wasRunning(task)) continue;
      const sharedWith = listOtherWriters(this.#state, task);
      this.update(slot, (pin) => ({
        ...pin,
        isAdopted: true,
        ...(sharedWith.length > 0 && !hasPinLabel(service.spec.labels) && { sharedWith }),
      }));
    }
  }

  /**
   * A pin binds a replica to a node, and its claims list the volumes that must exist there. Fills in the claims of newly
   * created pins.
   */
  identify(service: ServiceObject, except?: number): void {
    const tasks = groupBy(listTasks(this.#state, service), (task) => task.slot);
    for (const [slot, pin] of this.#pins) {
      if (pin.claims !== undefined || slot === except) continue;
      const rows = (tasks.get(slot) ?? []).filter(({ nodeId }) => nodeId === pin.nodeId);
      const last = rows.findLast(hasRun);
      const mounted = listIdentified(last ? toMounting(last) : service.spec, slot);
      // A replica whose first task is about to start has no volumes yet, so do not require them to exist.
      const isNew = last === undefined && rows.some(mayRun);
      this.#pins.set(slot, claimExisting(pin, isNew ? [] : mounted));
      for (const task of rows.filter(mayRun))
        this.update(slot, (one) => claimNew(this.#state, one, task));
    }
  }

  /**
   * Copies the volume versions that a replica requires (its claims) into its unfinished tasks, so that their node can
   * verify the volumes without asking a manager. Updates the replicas whose claims have changed, and the tasks in
   * `affected`.
   */
  informTasks(changes: StoreChange[], affected: readonly TaskObject[], atMs: number): void {
    const state = this.#state;
    const stored = new Map(state.row('pin', this.#name)?.pins.map((pin) => [pin.slot, pin]));
    const ids = affected.map(({ id }) => id as string);
    for (const [slot, { nodeId, claims, imageVolumes }] of this.#pins)
      if (claims !== stored.get(slot)?.claims || imageVolumes !== stored.get(slot)?.imageVolumes)
        ids.push(...state.tasksOnNode(nodeId));
    for (const id of [...new Set(ids)].sort()) {
      const at = changes.findIndex(({ table, key }) => table === 'task' && key === id);
      const task = at < 0 ? state.row('task', id) : (changes[at]?.after as TaskObject | undefined);
      const pin = task?.serviceName === this.#name ? this.#pins.get(task.slot) : undefined;
      if (task === undefined || !mayRun(task) || pin?.nodeId !== task.nodeId || !pin) continue;
      const sharers = findServiceAfter(state, changes, task.serviceId)?.sharedWith;
      const claims = projectClaims(pin, task, sharers);
      if (isSame(claims, task.claims)) continue;
      const after = { ...touched(state, task, atMs), claims };
      changes[at < 0 ? changes.length : at] = change(state, 'task', id, after);
    }
  }

  /**
   * Shuts down tasks that are not on their replica's pinned node, and the tasks of a replica that was just unpinned.
   */
  stopMisplaced(service: ServiceObject, atMs: number, released?: number): StoreChange[] {
    return listTasks(this.#state, service)
      .filter((task) => task.nodeId !== undefined && isWanted(task))
      .filter(({ status }) => !isTerminal(status.state))
      .filter(({ slot, nodeId }) => {
        const pin = this.#pins.get(slot);
        return pin === undefined ? slot === released : pin.nodeId !== nodeId;
      })
      .map((task) =>
        change(this.#state, 'task', task.id, {
          ...touched(this.#state, task, atMs),
          desiredState: 'shutdown',
        }),
      );
  }

  changes(): StoreChange[] {
    const { row } = this;
    const before = this.#state.row('pin', this.#name);
    return isSame(row, before) ? [] : [change(this.#state, 'pin', this.#name, row)];
  }
}

/** Returns the other services that write to a task's data on its node. */
function listOtherWriters(state: ReadonlyState, task: TaskObject): string[] {
  const writes = listWrites(toMounting(task), task.slot);
  const names = state
    .pick('task', task.nodeId ? state.tasksOnNode(task.nodeId) : [])
    .filter((other) => other.serviceId !== task.serviceId && isWanted(other) && hasRun(other))
    .filter((other) =>
      listWrites(toMounting(other), other.slot).some((one) => writes.includes(one)),
    )
    .map(({ serviceName }) => serviceName);
  return [...new Set(names)].sort().slice(0, SHARERS_PER_SERVICE_MAX);
}

function findServiceAfter(state: ReadonlyState, changes: readonly StoreChange[], id: string) {
  const found = changes.find(({ table, key }) => table === 'service' && key === id);
  return found?.table === 'service' ? found.after : state.row('service', id);
}

/**
 * Lists a service's tasks, oldest first. Sorting keeps the result deterministic: index order differs between managers.
 */
function listTasks(state: ReadonlyState, { id }: ServiceObject): TaskObject[] {
  return [...state.tasksOfService(id)]
    .flatMap((taskId) => state.row('task', taskId) ?? [])
    .sort((a, b) => a.createdAtMs - b.createdAtMs || compareText(a.id, b.id));
}

/** Extends a command's changes with the updates to replica-to-node pins that they imply, so both commit atomically. */
export function withPins(
  state: ReadonlyState,
  decision: Decision,
  { atMs }: SingleCommand,
): Decision {
  const more: StoreChange[] = [];
  const edits = new Map<string, PinEdit>();
  const edit = (name: string) => edits.getOrInsertComputed(name, () => new PinEdit(state, name));
  const settle = (before: ServiceObject | undefined, service: ServiceObject) => {
    const { name, labels } = service.spec;
    const row = state.row('pin', name);
    // A job whose volume a service has taken over follows that service from now on.
    const isFollower =
      service.job && before?.lastingData === 'local' && !isPinned(service, undefined);
    if (isDisposable(labels) || isFollower) {
      for (const { slot } of row?.pins ?? []) edit(name).delete(slot);
      return;
    }
    if (!isPinned(service, row)) return;
    if (!isServicePinned(state, before)) {
      // Pinning replicas to nodes has just become active for this service. If it has no stored pins, pin each replica
      // where it runs now. Stored pins take precedence: they date from an earlier spec that mounted volumes, and still
      // point to that data even if the tasks have since moved to other nodes.
      if (row === undefined) {
        edit(name).adopt(service);
        edit(name).identify(service);
      }
      more.push(...edit(name).stopMisplaced(service, atMs));
    }
    edit(name).recordData(service);
  };
  const affected: TaskObject[] = [];
  for (const { table, before, after } of decision.changes) {
    if (table === 'attachment' && before && !after) {
      // A task may be older than its pin. Its addresses are then recorded when it releases them.
      const task = taskOf(state, before);
      const pin = task && findPin(state.row('pin', task.serviceName), task.slot);
      if (task && pin?.nodeId === before.nodeId && pin.addresses === undefined)
        edit(task.serviceName).recordAddresses(task);
    }
    if (after === undefined) continue;
    if (
      table === 'service' &&
      (before?.spec !== after.spec || before.lastingData !== after.lastingData)
    ) {
      if (isPinned(after, undefined)) more.push(...makeRoom(state, after.spec.name));
      settle(before, after);
    } else if (table === 'service' && before?.sharedWith !== after.sharedWith) {
      edit(after.spec.name);
      affected.push(...listTasks(state, after).filter(({ claims }) => claims !== undefined));
    } else if (table === 'task' && after.nodeId !== undefined) {
      const isAssigned = mayRun(after) && !(before !== undefined && wasAssigned(before));
      const hasStarted = after.runningAtMs !== undefined && before?.runningAtMs === undefined;
      const hasVersions =
        !isSame(after.status.data?.versions, before?.status.data?.versions) ||
        (hasRun(after) && !(before !== undefined && hasRun(before)));
      const hasImageVolumes = !isSame(
        after.status.data?.imageVolumes,
        before?.status.data?.imageVolumes,
      );
      const isEvent = isAssigned || hasStarted || hasVersions || hasImageVolumes;
      const service = isEvent ? state.row('service', after.serviceId) : undefined;
      if (service === undefined || !isServicePinned(state, service)) continue;
      const { serviceName, slot, nodeId } = after;
      const pin = findPinOfTask(state, after);
      const pins = edit(serviceName);
      if (isAssigned) {
        pins.set(slot, nodeId, pin?.movedFrom);
        pins.recordData(service, [slot]);
        pins.recordAddresses(after);
        pins.update(slot, (one) => claimNew(state, one, after));
        affected.push(after);
      } else if (pin?.nodeId === nodeId) {
        if (hasStarted && pin.movedFrom !== undefined) pins.set(slot, nodeId);
        if (hasImageVolumes) {
          pins.recordImageVolumes(after);
          pins.recordData(service, [slot]);
        }
        if (!hasVersions) continue;
        pins.update(slot, (one) => recordStart(one, after));
        settleStart(state, edit, pin, after);
      }
    }
  }
  if (edits.size === 0) return decision;
  const changes = [...decision.changes, ...more];
  for (const one of edits.values()) {
    one.informTasks(changes, affected, atMs);
    changes.push(...one.changes());
  }
  return { ...decision, changes };
}

/**
 * Updates which volumes replicas require, after a task has started. If the task mounts a new volume at the path of an
 * earlier one, the earlier one is marked as no longer current. The task's volumes now hold data, so other replicas that
 * share them lose their permission to start on empty ones.
 */
function settleStart(
  state: ReadonlyState,
  edit: (name: string) => PinEdit,
  before: Pin,
  task: TaskObject,
): void {
  const own = edit(task.serviceName);
  own.update(task.slot, (pin) => retireReplaced(pin, task));
  const started = (own.get(task.slot)?.claims ?? []).filter(
    (claim) => !claim.isOpen && before.claims?.some((one) => one.isOpen && isClaimOf(one, claim)),
  );
  if (started.length === 0) return;
  const isAffected = ({ nodeId, claims }: Pin) =>
    nodeId === before.nodeId &&
    claims?.some((claim) => claim.isOpen && started.some((one) => isClaimOf(one, claim)));
  const rows = [...state.rows('pin')].filter(({ pins }) => pins.some(isAffected));
  for (const { service, pins } of rows.sort((a, b) => compareText(a.service, b.service)))
    for (const { slot } of pins.filter(isAffected))
      edit(service).update(slot, (pin) => closeClaims(pin, started));
}

/** In a full table, the oldest pins of a removed service give way. A new service still finds its volumes by asking the nodes. */
function makeRoom(state: ReadonlyState, name: string): StoreChange[] {
  if (state.row('pin', name) !== undefined || state.size('pin') < PINNED_SERVICES_MAX) return [];
  const lastUse = ({ pins }: ServicePins) => Math.max(...pins.map(({ version }) => version));
  const [oldest] = [...state.rows('pin')]
    .filter(({ service }) => state.serviceByName(service) === undefined)
    .sort((a, b) => lastUse(a) - lastUse(b));
  return oldest ? [change(state, 'pin', oldest.service, undefined)] : [];
}

function checkRoom(state: ReadonlyState, name: string): void {
  if (state.row('pin', name) === undefined && state.size('pin') >= PINNED_SERVICES_MAX)
    throw exhausted(
      'pin',
      `${PINNED_SERVICES_MAX} services have pins: release those of removed services with 'shoal volume release'`,
    );
}

/** Pins a replica to a node, or unpins it. Rejected while the replica is running on a different, live node. */
export function changePin(state: ReadonlyState, command: CommandOf<'volume_pin'>): Decision {
  const { service: name, slot, nodeId, copiedVersion, volumes, sharedWith, atMs } = command;
  if (!Number.isSafeInteger(slot) || slot < 1) throw invalid('replicas are numbered from 1');
  if (nodeId !== undefined) existing(state, 'node', nodeId);
  else if (command.keepsTasks) return releaseInPlace(state, command);
  const pin = findPin(state.row('pin', name), slot);
  if (copiedVersion !== undefined && copiedVersion !== pin?.version)
    throw precondition(`${name}.${slot} was started or released while its data was copied`);
  const staysOnNode = nodeId === pin?.nodeId;
  if (staysOnNode && volumes === undefined) return { id: name, changes: [] };
  const service = state.row('service', state.serviceByName(name) ?? '');
  if (nodeId !== undefined) checkPinnable(state, name, service);
  checkStopped(state, command, pin, service);

  const edit = new PinEdit(state, name);
  const isMove = copiedVersion !== undefined;
  if (nodeId === undefined) edit.delete(slot);
  else edit.set(slot, nodeId, staysOnNode ? pin?.movedFrom : isMove ? pin?.nodeId : undefined);
  const mounted = service === undefined || isMove ? [] : listIdentified(service.spec, slot);
  if (volumes) edit.update(slot, (one) => chooseCopies(one, volumes, pin?.nodeId, mounted));
  if (sharedWith) edit.update(slot, (one) => ({ ...one, sharedWith }));
  if (service === undefined) return { id: name, changes: edit.changes() };
  if (nodeId !== undefined && !isServicePinned(state, service)) {
    edit.adopt(service, slot);
    edit.identify(service, slot);
  }
  edit.recordData(service);
  const changes = edit.stopMisplaced(service, atMs, slot);
  edit.informTasks(changes, [], atMs);
  return { id: name, changes: [...changes, ...edit.changes()] };
}

/** Ends the pins that have held a service on shared storage during a restore. */
function releaseInPlace(
  state: ReadonlyState,
  { service: name, atMs }: CommandOf<'volume_pin'>,
): Decision {
  const service = state.row('service', state.serviceByName(name) ?? '');
  const needsPins = service !== undefined && isPinned(service, undefined);
  if (needsPins || state.row('pin', name) === undefined) return { id: name, changes: [] };
  const tasks = (service ? listTasks(state, service) : []).flatMap(({ claims, ...task }) =>
    claims && mayRun(task) ? change(state, 'task', task.id, touched(state, task, atMs)) : [],
  );
  return { id: name, changes: [...tasks, change(state, 'pin', name, undefined)] };
}

function checkPinnable(state: ReadonlyState, name: string, service: ServiceObject | undefined) {
  checkRoom(state, name);
  if (service === undefined || isPinned(service, { service: name, pins: [] })) return;
  throw precondition(
    service.spec.mode.kind.startsWith('global')
      ? `service ${name} is global, so its tasks stay on their nodes without pins`
      : `service ${name} has no local data, or has the label shoal.volumes=free`,
  );
}

/**
 * Throws if the replica may be running on a node other than `nodeId`, the one that it is about to be pinned to. Matches
 * tasks by service name, because a removed service of the same name may still have a running task.
 */
function checkStopped(
  state: ReadonlyState,
  { service: name, slot, nodeId, copiedVersion }: PinChange,
  pin: Pin | undefined,
  service: ServiceObject | undefined,
): void {
  const ids = [
    ...(pin === undefined ? [] : state.tasksOnNode(pin.nodeId)),
    ...(service === undefined ? [] : state.tasksOfService(service.id)),
  ];
  const isInUse = state.pick('task', ids).some((task) => {
    if (task.serviceName !== name || task.slot !== slot || !mayRun(task)) return false;
    // A task that is waiting for its volumes to pass verification has no process, so it does not count as running. It
    // does count when the volumes are being copied to another node, because it could start and write during the copy.
    if (task.status.data?.wait !== undefined && copiedVersion === undefined) return false;
    const node = state.row('node', task.nodeId ?? '');
    const isGone = node === undefined || (node.state === 'down' && copiedVersion === undefined);
    return !isGone && task.nodeId !== nodeId;
  });
  if (isInUse)
    throw precondition(
      `${name}.${slot} is running: stop it first, with 'shoal service scale ${name}=0' or by draining its node`,
    );
}
