/** Limits concurrent work. Work that takes longer than `slotMs` goes on, and no longer counts. */
export class WorkSlots {
  readonly #slotMs: number;
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(count: number, slotMs: number) {
    this.#free = count;
    this.#slotMs = slotMs;
  }

  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#free > 0) this.#free -= 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    let isHeld = true;
    const release = () => {
      if (!isHeld) return;
      isHeld = false;
      const next = this.#waiting.shift();
      if (next === undefined) this.#free += 1;
      else next();
    };
    const timer = setTimeout(release, this.#slotMs);
    try {
      return await work();
    } finally {
      clearTimeout(timer);
      release();
    }
  }
}
