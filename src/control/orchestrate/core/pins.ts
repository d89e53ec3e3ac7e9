/** The scheduler of a pinned service follows the pins. The store writes one with each first assignment, and refuses any other node. */

import { entryOf } from '../../../base/collections.js';
import { findPin, isVolumeName, listData, listHeldData, type Pin } from '../../../model/pins.js';
import type { TaskObject } from '../../../model/service-model.js';
import { NODE_LEFT_MESSAGE, type NodeId, type NodeObject } from '../../../model/swarm-model.js';
import { writeObstacle, writeReason } from '../../../model/task-reasons.js';
import type { Draft } from './draft.js';
import type { Filter } from './filters.js';
import { isAllowed } from './outdated.js';
import { GroupScheduler, type SchedulerScope, type TaskAssignment } from './scheduler.js';
import { isFinished } from './task-state.js';

/** Without both fields the task waits for a moment, which needs no explanation. */
export interface PinPlacement {
  readonly assignment?: TaskAssignment | undefined;
  readonly error?: string | undefined;
}

type Place = Pick<Pin, 'nodeId' | 'hostname'>;

/** A pin of the store, or one that an assignment of this pass will make. */
export interface ReplicaPin extends Place, Pick<Pin, 'slot' | 'data'> {
  readonly service: string;
}

/** Places the pending tasks of one pinned service. */
export class PinScheduler {
  readonly #draft: Draft;
  readonly #scope: SchedulerScope;
  readonly #assumed: ReplicaPin[];
  /** No further replica goes to these nodes, because it would write to the same files as the one that is there. */
  readonly #taken = new Set<NodeId>();
  readonly #sharesData: boolean;
  readonly #unpinned = new Map<number, GroupScheduler>();
  #stored: readonly ReplicaPin[] | undefined;

  /** @param assumed All services of a pass share this list. */
  constructor(draft: Draft, scope: SchedulerScope, assumed: ReplicaPin[]) {
    this.#draft = draft;
    this.#scope = scope;
    this.#assumed = assumed;
    const { spec } = draft.service;
    const first = listData(spec, 1).join('\0');
    this.#sharesData = !draft.isJob && first !== '' && first === listData(spec, 2).join('\0');
    if (this.#sharesData) for (const { nodeId } of draft.pins?.pins ?? []) this.#taken.add(nodeId);
  }

  place(task: TaskObject, scheduler: GroupScheduler): PinPlacement {
    const { spec } = this.#draft.service;
    const { slot } = task;
    const data = listData(spec, slot);
    const pin = findPin(this.#draft.pins, slot);
    if (pin !== undefined) return this.#placeAt(pin, task, data, scheduler);
    const place = task.nodeId ? this.#describe(task.nodeId) : this.#findShared(data, slot);
    if (typeof place === 'string') return { error: place };
    const placed = place ? this.#placeAt(place, task, data, scheduler) : this.#placeAnywhere(task);
    if (placed.assignment !== undefined) {
      const { nodeId } = placed.assignment;
      this.#assumed.push({ ...this.#describe(nodeId), service: spec.name, slot, data });
      if (this.#sharesData) this.#taken.add(nodeId);
    }
    return placed;
  }

  #describe(nodeId: NodeId): Place {
    return { nodeId, hostname: this.#draft.scope.view.node(nodeId)?.description.hostname ?? '' };
  }

  #placeAt(
    { nodeId, hostname }: Place,
    task: TaskObject,
    data: readonly string[],
    scheduler: GroupScheduler,
  ): PinPlacement {
    const node = this.#draft.scope.view.node(nodeId);
    const name = node?.description.hostname ?? hostname;
    const absence = findAbsence(node);
    if (absence !== undefined) return { error: writeReason(absence, { node: name }) };
    if (this.#isInUse(nodeId, task, data)) return {};
    const assignment = scheduler.onNode(nodeId);
    return assignment
      ? { assignment }
      : {
          error: writeReason('dataNodeUnfit', { node: name, obstacles: scheduler.explain(nodeId) }),
        };
  }

  /** A node that returns may still run the previous task, and so may a removed service. */
  #isInUse(nodeId: NodeId, task: TaskObject, data: readonly string[]): boolean {
    const { view } = this.#draft.scope;
    for (const other of view.tasksOnNode(nodeId)) {
      if (isFinished(other)) continue;
      const { serviceName: name, serviceLabels: labels, spec, slot } = other;
      if (name === task.serviceName && slot === task.slot) return true;
      if (view.service(other.serviceId)?.pendingDelete !== true) continue;
      if (listData({ name, labels, task: spec }, slot).some((one) => data.includes(one)))
        return true;
    }
    return false;
  }

  #placeAnywhere(task: TaskObject): PinPlacement {
    const filter: Filter = {
      fits: ({ node }) => !this.#taken.has(node.id),
      explain: writeObstacle('sharedVolumes'),
    };
    const create = () => new GroupScheduler(task, { ...this.#scope, filter });
    const scheduler = entryOf(this.#unpinned, task.specVersion, create);
    const assignment = scheduler.next();
    return assignment
      ? { assignment }
      : { error: writeReason('noNode', { obstacles: scheduler.explain() }) };
  }

  /**
   * Finds the node on which other pins hold the volumes of a new replica, as for a renamed service or a backup job. A node
   * that the service's constraints rule out has another volume of that name.
   *
   * @returns An error if the volumes are on different nodes.
   */
  #findShared(data: readonly string[], slot: number): Place | string | undefined {
    const draft = this.#draft;
    const { view } = draft.scope;
    this.#stored ??= [...view.allPins()].flatMap(({ service, pins }) =>
      pins.map((pin) => ({ ...pin, service, data: listHeldData(pin) })),
    );
    const all = [...this.#stored, ...this.#assumed];
    const isPossible = ({ service, nodeId }: ReplicaPin) => {
      if (this.#taken.has(nodeId) || (service === draft.service.spec.name && !draft.isJob))
        return false;
      const node = view.node(nodeId);
      return node === undefined || isAllowed(draft, node);
    };
    const holders = data
      .filter(isVolumeName)
      .map((name) => all.filter((pin) => pin.data.includes(name) && isPossible(pin)))
      .filter((pins) => pins.length > 0);
    if (holders.length === 0) return undefined;
    const common = holders
      .flat()
      .filter(({ nodeId }) => holders.every((pins) => pins.some((pin) => pin.nodeId === nodeId)))
      .sort((a, b) => Number(b.slot === slot) - Number(a.slot === slot) || a.slot - b.slot);
    const hostnames = [...new Set(holders.flat().map(({ hostname }) => hostname))].sort();
    return common[0] ?? writeReason('dataSpread', { nodes: hostnames.join(', ') });
  }
}

function findAbsence(node: NodeObject | undefined) {
  if (node === undefined) return 'dataNodeRemoved';
  if (node.stateMessage === NODE_LEFT_MESSAGE) return 'dataNodeLeft';
  if (node.state !== 'ready') return node.state === 'down' ? 'dataNodeDown' : 'dataNodeNotReady';
  const { availability } = node.spec;
  if (availability === 'active') return undefined;
  return availability === 'drain' ? 'dataNodeDrained' : 'dataNodePaused';
}
