/** Each lane can occupy a thread of the pool, which files need too. */
const LANES = 8;

/** Runs operations in order; consecutive ones with different keys may overlap. */
export class OperationQueue {
  #exclusive: Promise<unknown> = Promise.resolve();
  /** The last operation of each lane, and the lanes of the keys, since the last exclusive operation. */
  readonly #lanes: Promise<unknown>[] = [];
  readonly #laneOf = new Map<string, number>();
  #keyCount = 0;

  /** @param key Absent: the operation runs alone. */
  run<Result>(operation: () => Promise<Result>, key?: string): Promise<Result> {
    if (key === undefined) {
      const result = Promise.all([this.#exclusive, ...this.#lanes.splice(0)]).then(operation);
      this.#exclusive = result.catch(() => undefined);
      this.#laneOf.clear();
      this.#keyCount = 0;
      return result;
    }
    const lane = this.#laneOf.get(key) ?? this.#keyCount++ % LANES;
    this.#laneOf.set(key, lane);
    const result = (this.#lanes[lane] ?? this.#exclusive).then(operation);
    const settled: Promise<unknown> = result
      .catch(() => undefined)
      .then(() => {
        if (this.#lanes[lane] !== settled) return;
        // The lane is idle, so its keys may choose another.
        for (const [other, at] of this.#laneOf) if (at === lane) this.#laneOf.delete(other);
      });
    this.#lanes[lane] = settled;
    return result;
  }

  /** Resolves when all earlier operations have ended. */
  idle(): Promise<void> {
    return this.run(async () => {});
  }
}

/** Runs the operations of each key in order. Those of different keys never wait for each other. */
export class KeyedQueue<Key> {
  readonly #last = new Map<Key, Promise<unknown>>();

  run<Result>(key: Key, operation: () => Promise<Result>): Promise<Result> {
    const result = Promise.resolve(this.#last.get(key)).then(operation);
    const forget = () => this.#last.get(key) === done && this.#last.delete(key);
    const done: Promise<unknown> = result.then(forget, forget);
    this.#last.set(key, done);
    return result;
  }

  /** Resolves when all earlier operations have ended. */
  async idle(): Promise<void> {
    await Promise.all(this.#last.values());
  }
}
