/** Growth is shown for this long, so that every reader sees it. */
const GROWTH_MEMORY_MS = 60_000;

/** Tells recent trouble from old in a counter that only grows. It sees the counter only when somebody asks. */
export class GrowthWatch {
  readonly #memoryMs: number;
  #count = 0;
  #readMs: number;
  #recent: { amount: number; fromMs: number; seenMs: number } | undefined;

  /** @param startMs The counter was 0 then, as far as is known. */
  constructor(startMs: number, memoryMs = GROWTH_MEMORY_MS) {
    this.#memoryMs = memoryMs;
    this.#readMs = startMs;
  }

  /** Returns by how much the counter has grown lately, and within what time. */
  update(count: number, nowMs: number): { amount: number; withinMs: number } | undefined {
    if (nowMs - (this.#recent?.seenMs ?? 0) > this.#memoryMs) this.#recent = undefined;
    if (count > this.#count) {
      const { amount = 0, fromMs = this.#readMs } = this.#recent ?? {};
      this.#recent = { amount: amount + count - this.#count, fromMs, seenMs: nowMs };
    }
    this.#count = count;
    this.#readMs = nowMs;
    return this.#recent && { amount: this.#recent.amount, withinMs: nowMs - this.#recent.fromMs };
  }
}
