import { MultiMap, setSorted } from '../../../base/collections.ts';
import { BACKENDS_MAX } from './backend-set.ts';

/**
 * The tasks of one service, of which the `BACKENDS_MAX` with the lowest ids are its backends. A task has several
 * endpoints only if records conflict.
 */
export class TaskSelection<Endpoint> {
  readonly #endpoints = new MultiMap<string, Endpoint>();
  /** Sorted. */
  readonly #ids: string[] = [];
  #changed = new Set<string>();

  /** Returns the ids of all tasks, sorted. */
  get ids(): readonly string[] {
    return this.#ids;
  }

  /** Tasks that are not selected. */
  get refusedCount(): number {
    return Math.max(0, this.#ids.length - BACKENDS_MAX);
  }

  set(taskId: string, endpoint: Endpoint, isPresent: boolean): void {
    this.#endpoints.set(taskId, endpoint, isPresent);
    this.#changed.add(taskId);
    if (!setSorted(this.#ids, taskId, this.#endpoints.has(taskId))) return;
    const crossedLimit = this.#ids[isPresent ? BACKENDS_MAX : BACKENDS_MAX - 1];
    if (crossedLimit !== undefined) this.#changed.add(crossedLimit);
  }

  endpointsOf(taskId: string): ReadonlySet<Endpoint> {
    return this.#endpoints.get(taskId);
  }

  isSelected(taskId: string): boolean {
    return this.#endpoints.has(taskId) && taskId <= (this.#ids[BACKENDS_MAX - 1] ?? taskId);
  }

  /** Tasks whose endpoints or selection may have changed since the last call. */
  takeChanged(): ReadonlySet<string> {
    const changed = this.#changed;
    this.#changed = new Set();
    return changed;
  }
}
