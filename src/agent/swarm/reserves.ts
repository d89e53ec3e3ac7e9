import { MultiMap, setOrDelete } from '../../base/collections.ts';
import type { TableEndpoint } from './table-inputs.ts';

type Endpoint = Pick<
  TableEndpoint,
  'networkId' | 'service' | 'state' | 'isFailing' | 'createdAtMs'
>;

interface Member {
  readonly replica: string;
  readonly endpoint: Endpoint;
}

/** An update has two or three tasks per replica. The limit bounds the cost of conflicting records. */
const REPLICA_TASKS_MAX = 16;

/**
 * Finds the tasks that are in reserve: ready, but replaced by a newer healthy task of the same replica with another
 * version (ADR 75). The result depends only on the current endpoints, so the record that makes a successor ready also
 * retires its predecessor, and the one that withdraws it brings the predecessor back.
 */
export class Reserves {
  readonly #isGradual: (serviceId: string) => boolean;
  readonly #members = new Map<string, Member>();
  readonly #idsByReplica = new MultiMap<string, string>();
  readonly #changedReplicas = new Set<string>();
  readonly #reserves = new Set<string>();
  /** Maps the id of a service in a trial to the version that is in reserve. */
  readonly #trials = new Map<string, number>();

  /** @param isGradual Whether the service has asked for old and new tasks to share its traffic. */
  constructor(isGradual: (serviceId: string) => boolean) {
    this.#isGradual = isGradual;
  }

  /** `undefined` removes the endpoint. Its state must account for that of its node. */
  set(id: string, nodeId: string, endpoint: Endpoint | undefined): void {
    const member = endpoint?.service && {
      replica: `${endpoint.networkId} ${endpoint.service.id} ${endpoint.service.slot || nodeId}`,
      endpoint,
    };
    this.#index(id, false);
    setOrDelete(this.#members, id, member);
    this.#index(id, true);
    if (member === undefined) this.#reserves.delete(id);
  }

  /** Puts a version in reserve instead of the tasks that it has replaced (ADR 65). `undefined` ends that. */
  setTrial(serviceId: string, version: number | undefined): void {
    if (this.#trials.get(serviceId) === version) return;
    setOrDelete(this.#trials, serviceId, version);
    for (const { replica, endpoint } of this.#members.values())
      if (endpoint.service?.id === serviceId) this.#changedReplicas.add(replica);
  }

  /** Returns the result of the last `takeChanges`. */
  has(id: string): boolean {
    return this.#reserves.has(id);
  }

  /** Returns whether an older task of this endpoint's replica is ready. */
  hasPredecessor(id: string): boolean {
    const member = this.#members.get(id);
    if (member === undefined) return false;
    return this.#listTasks(member.replica).some((other) => succeeds(member.endpoint, other));
  }

  /** Returns the endpoints that have entered or left the reserve since the last call. */
  takeChanges(): string[] {
    const changed: string[] = [];
    for (const replica of this.#changedReplicas) {
      const tasks = this.#listTasks(replica);
      for (const id of this.#idsByReplica.get(replica)) {
        const { endpoint } = this.#members.get(id) as Member;
        const version = this.#trials.get(endpoint.service?.id ?? '');
        const isReserve =
          version === undefined
            ? tasks.some((other) => this.#replaces(other, endpoint))
            : isReady(endpoint) && endpoint.service?.version === version;
        if (isReserve === this.has(id)) continue;
        if (isReserve) this.#reserves.add(id);
        else this.#reserves.delete(id);
        changed.push(id);
      }
    }
    this.#changedReplicas.clear();
    return changed;
  }

  #replaces(task: Endpoint, old: Endpoint): boolean {
    const isHealthy = isReady(task) && !task.isFailing;
    return isHealthy && succeeds(task, old) && !this.#isGradual(task.service?.id ?? '');
  }

  #listTasks(replica: string): Endpoint[] {
    const ids = this.#idsByReplica.get(replica);
    if (ids.size > REPLICA_TASKS_MAX) return [];
    return Array.from(ids, (id) => (this.#members.get(id) as Member).endpoint);
  }

  #index(id: string, isPresent: boolean): void {
    const replica = this.#members.get(id)?.replica;
    if (replica === undefined) return;
    this.#idsByReplica.set(replica, id, isPresent);
    this.#changedReplicas.add(replica);
  }
}

const isReady = ({ state = 'ready' }: Endpoint) => state === 'ready';

/** Versions have no order, because a rollback restores an earlier number. */
const succeeds = (task: Endpoint, old: Endpoint) =>
  isReady(old) &&
  task.createdAtMs > old.createdAtMs &&
  task.service?.version !== old.service?.version;
