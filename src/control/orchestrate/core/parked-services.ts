/**
 * Remembers the services whose pending tasks fit on no node, so that unrelated changes do not try them again.
 *
 * Invariant: a service is skipped only if another attempt would produce no command. So it is parked only after an attempt
 * that had no effect, and that read nothing but the service, its tasks, the nodes and their loads. The orchestrator
 * unparks it when one of the first two changes, and `NodeLoads.revision` covers the others.
 */
import { readDevices } from '../../../model/devices.ts';
import type { TaskObject } from '../../../model/service-model.ts';
import type { ServiceId } from '../../../model/swarm-model.ts';
import type { Draft } from './draft.ts';
import { hostPortsOf, type NodeLoads, reservesResources } from './node-load.ts';
import { isPending } from './placement.ts';
import { isFinished, isWanted, keyOf } from './task-state.ts';

interface Parking {
  /** Its place in the scheduling order. */
  readonly rank: number;
  readonly hasReservations: boolean;
  readonly revision: number;
}

/** With these labels, a service's placement depends on other services. */
const DEPENDENT_LABELS = ['shoal.stack.after', 'shoal.http.proxy'];

export class ParkedServices {
  readonly #loads: NodeLoads;
  readonly #parked = new Map<ServiceId, Parking>();

  constructor(loads: NodeLoads) {
    this.#loads = loads;
  }

  /** Returns the service's rank in the scheduling order, if an attempt to place its tasks would have no effect now. */
  findRank(id: ServiceId): number | undefined {
    const parking = this.#parked.get(id);
    if (parking === undefined) return undefined;
    if (parking.revision === this.#loads.revision(parking.hasReservations)) return parking.rank;
    this.#parked.delete(id);
    return undefined;
  }

  /** Parks the service if it qualifies. @param draft It was scheduled without being reconciled first. */
  offer(draft: Draft, rank: number): void {
    const { service } = draft;
    if (draft.groups.length > 0 || draft.wakeAtMs !== undefined) return;
    if (draft.isPinned || draft.isJob || draft.cluster !== undefined) return;
    if (DEPENDENT_LABELS.some((label) => label in service.spec.labels)) return;
    const tasks = draft.tasks
      .values()
      .filter((task) => isPending(task) || !isFinished(task))
      .toArray();
    const hasHandover = new Set(tasks.map(keyOf)).size < tasks.length;
    if (hasHandover || !tasks.every(isIndependent)) return;
    const hasReservations = tasks.some(
      ({ spec }) => reservesResources(spec) || readDevices(spec).reserved,
    );
    const revision = this.#loads.revision(hasReservations);
    this.#parked.set(service.id, { rank, hasReservations, revision });
  }

  unpark(id: ServiceId): void {
    this.#parked.delete(id);
  }
}

/**
 * A switchover changes the loads that other services see. Mounts depend on pins and on the writers of removed services,
 * and host ports on the number of all published ports.
 */
function isIndependent(task: TaskObject): boolean {
  return (
    isWanted(task) &&
    task.switchover === undefined &&
    !task.spec.container.mounts?.length &&
    hostPortsOf(task).length === 0
  );
}
