/** Lets operations that overlap end in one event loop turn. The caller limits how many overlap. */
export class CompletionBarrier {
  #running = 0;
  readonly #waiting: (() => void)[] = [];

  /** Settles as `operation` does, once no other is running. */
  async join<Result>(operation: Promise<Result>): Promise<Result> {
    this.#running += 1;
    try {
      return await operation;
    } finally {
      this.#running -= 1;
      await new Promise<void>((resolve) => {
        this.#waiting.push(resolve);
        if (this.#running === 0) for (const release of this.#waiting.splice(0)) release();
      });
    }
  }
}
