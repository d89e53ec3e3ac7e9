import type { TaskId } from '../../model/swarm-model.ts';

/** Limits concurrent preparations; further tasks wait in the order in which they were queued. */
export class PrepareSlots {
  readonly #count: number;
  readonly #slotMs: number;
  readonly #queue = new Set<TaskId>();
  /** Occupied slots, each with the time at which it is free again even if the preparation goes on. */
  readonly #busyUntilMs = new Map<TaskId, number>();

  constructor(count: number, slotMs: number) {
    this.#count = count;
    this.#slotMs = slotMs;
  }

  enqueue(id: TaskId): void {
    this.#queue.add(id);
  }

  dequeue(id: TaskId): void {
    this.#queue.delete(id);
  }

  /** @returns The next queued task, which now occupies a slot; `undefined` if none waits or no slot is free. */
  take(nowMs: number): TaskId | undefined {
    for (const [id, untilMs] of this.#busyUntilMs)
      if (untilMs <= nowMs) this.#busyUntilMs.delete(id);
    const [next] = this.#queue;
    if (next === undefined || this.#busyUntilMs.size >= this.#count) return undefined;
    this.#queue.delete(next);
    this.#busyUntilMs.set(next, nowMs + this.#slotMs);
    return next;
  }

  release(id: TaskId): void {
    this.#busyUntilMs.delete(id);
  }

  /** When a slot expires; `undefined` while no task waits for one. */
  nextDeadlineMs(): number | undefined {
    return this.#queue.size === 0 || this.#busyUntilMs.size === 0
      ? undefined
      : Math.min(...this.#busyUntilMs.values());
  }
}
