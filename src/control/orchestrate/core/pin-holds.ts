/**
 * A pinned replica can run on no other node, so its CPU and memory reservations stay held while it has no task. The hold
 * is strict between two tasks, as in a restart or an update. That of a stopped replica only makes tasks prefer other nodes.
 */

import { groupBy } from '../../../base/collections.ts';
import { isPinned, listData, toMounting } from '../../../model/pins.ts';
import type { ServiceObject, TaskObject } from '../../../model/service-model.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import { writeObstacle } from '../../../model/task-reasons.ts';
import type { Filter, KnownNodeLoad } from './filters.ts';
import { isAllowed } from './outdated.ts';
import { isWanted } from './task-state.ts';
import type { View } from './view.ts';

/** Long enough for maintenance. A service that stays at zero replicas must not distort placement forever. */
const STOPPED_HOLD_MS = 24 * 3_600_000;

/** The replicas of one service on one node. */
interface Hold {
  readonly service: ServiceObject;
  readonly replicas: number;
  readonly data: readonly string[];
  /** How many of the replicas are not stopped. */
  readonly wantedReplicas: number;
}

/** The holds during one scheduling pass. */
export class PinHolds {
  readonly #view: View;
  readonly #nowMs: number;
  #byNode: Map<NodeId, Hold[]> | undefined;
  /** How often a filter has checked a node. */
  checkCount = 0;

  constructor(view: View, nowMs: number) {
    this.#view = view;
    this.#nowMs = nowMs;
  }

  /** @param sparesStopped Whether the holds of stopped replicas count too. */
  filterFor(task: TaskObject, sparesStopped: boolean): Filter {
    let name = '';
    return {
      fits: (load) => {
        this.checkCount++;
        const hold = this.#findDisplaced(task, load, sparesStopped);
        if (hold === undefined) return true;
        name = hold.service.spec.name;
        return false;
      },
      explain: (nodes) => writeObstacle('held', { name })(nodes),
    };
  }

  /** Returns a hold that fits on the node now, but not beside the task. */
  #findDisplaced(task: TaskObject, load: KnownNodeLoad, sparesStopped: boolean): Hold | undefined {
    const { node } = load;
    this.#byNode ??= this.#listHolds();
    const holds = this.#byNode.get(node.id);
    // Two replicas that are pinned to one node would otherwise wait for each other.
    const own = holds && this.#view.pinsOf(task.serviceName)?.pins;
    if (holds === undefined || own?.some(({ nodeId }) => nodeId === node.id)) return undefined;
    const wanted = task.spec.resources?.reservations ?? {};
    const mounted = listData(toMounting(task), task.slot);
    let freeCpus = node.description.nanoCpus - load.nanoCpus;
    let freeBytes = node.description.memoryBytes - load.memoryBytes;
    for (const hold of holds) {
      // A restore job or a renamed service takes the replica's place.
      if (hold.data.some((one) => mounted.includes(one)) || !isAllowed(hold, node)) continue;
      const { id, spec } = hold.service;
      const { nanoCpus = 0, memoryBytes = 0 } = spec.task.resources?.reservations ?? {};
      const replicas = sparesStopped ? hold.replicas : hold.wantedReplicas;
      for (let count = load.activeOf(id); count < replicas; count++) {
        if (nanoCpus > freeCpus || memoryBytes > freeBytes) break;
        freeCpus -= nanoCpus;
        freeBytes -= memoryBytes;
        if ((wanted.nanoCpus ?? 0) > freeCpus || (wanted.memoryBytes ?? 0) > freeBytes) return hold;
      }
    }
    return undefined;
  }

  #listHolds(): Map<NodeId, Hold[]> {
    const byNode = new Map<NodeId, Hold[]>();
    for (const service of this.#view.services()) {
      const { name, mode, task } = service.spec;
      const row = task.resources?.reservations && this.#view.pinsOf(name);
      if (!row || mode.kind !== 'replicated' || service.pendingDelete) continue;
      const isExpired = mode.replicas === 0 && service.updatedAtMs + STOPPED_HOLD_MS <= this.#nowMs;
      if (!isPinned(service, row) || isExpired) continue;
      // A replica is also stopped if its restart policy has given up.
      const slots = groupBy([...this.#view.tasksOfService(service.id)], ({ slot }) => slot);
      const isSlotWanted = (slot: number) =>
        mode.replicas > 0 && (slots.get(slot)?.some(isWanted) ?? true);
      const wanted = mode.replicas === 0 ? row.pins : row.pins.slice(0, mode.replicas);
      for (const [nodeId, pins] of groupBy(wanted, (pin) => pin.nodeId)) {
        const data = pins.flatMap((pin) => pin.data);
        const wantedReplicas = pins.filter(({ slot }) => isSlotWanted(slot)).length;
        byNode
          .getOrInsertComputed(nodeId, () => [])
          .push({
            service,
            replicas: pins.length,
            wantedReplicas,
            data,
          });
      }
    }
    return byNode;
  }
}
