import type { LogRecord } from '../../runtime/index.ts';

const BLOCK_ITEMS_MAX = 1_024;

export type NodeLogItem =
  | { readonly taskId: string; readonly record: LogRecord }
  /** Ends the log of this task with an error. `isAbsent`: the node knows that it has no such log. */
  | { readonly taskId: string; readonly failed: string; readonly isAbsent?: true };

export type LogBlock = readonly NodeLogItem[];

export interface LogMergeOptions {
  /** Lines written after the request do not make other sources wait. */
  readonly follow: boolean;
  /** How long a source's next block is waited for. Lines that arrive later may be out of order. */
  readonly waitMs: number;
  readonly signal: AbortSignal;
}

interface Source {
  /** The current block and at most one more; none is empty. */
  readonly blocks: LogBlock[];
  /** Position in the current block. */
  at: number;
  /** Until then, the other sources wait for this one if it has no block. */
  dueAtMs: number;
  isEnded: boolean;
  resume(): void;
}

/** Merges logs by time, with backpressure. The order within each source is kept, even if its clock was set back. */
export class LogMerge {
  readonly #options: LogMergeOptions;
  readonly #startNs = BigInt(Date.now()) * 1_000_000n;
  #sources: Source[] = [];
  #isReading = false;
  #isEnded = false;
  #wake: () => void = () => undefined;

  constructor(options: LogMergeOptions) {
    this.#options = options;
    const release = () => {
      this.#wake();
      for (const source of this.#sources) source.resume();
    };
    options.signal.addEventListener('abort', release, { once: true });
  }

  /**
   * Adds a source; only those added before `read` are waited for. Resolves at the end of `blocks`, or after an abort.
   */
  async add(blocks: AsyncIterable<LogBlock>): Promise<void> {
    const { follow, signal } = this.#options;
    const waitMs = this.#isReading ? 0 : this.#options.waitMs;
    const dueAtMs = performance.now() + waitMs;
    const source: Source = { blocks: [], at: 0, dueAtMs, isEnded: false, resume: () => undefined };
    this.#sources.push(source);
    try {
      for await (const block of blocks) {
        if (signal.aborted) return;
        const last = block.at(-1);
        if (last === undefined) continue;
        this.#wake();
        if (source.blocks.push(block) > 1)
          await new Promise<void>((resolve) => {
            source.resume = resolve;
          });
        const isLive = follow && timeOf(last) >= this.#startNs;
        source.dueAtMs = isLive ? 0 : performance.now() + waitMs;
      }
    } finally {
      source.isEnded = true;
      this.#wake();
    }
  }

  /** Returns whether items of the task may still wait for `read`. */
  holds(taskId: string): boolean {
    return this.#sources.some(({ blocks }) =>
      blocks.some((block) => block.some((item) => item.taskId === taskId)),
    );
  }

  /** No source will be added any more. */
  end(): void {
    this.#isEnded = true;
    this.#wake();
  }

  /** May be called once. A caller that stops early must abort the signal. */
  async *read(): AsyncGenerator<LogBlock, void, undefined> {
    this.#isReading = true;
    while (!this.#options.signal.aborted) {
      this.#sources = this.#sources.filter(({ isEnded, blocks }) => !isEnded || blocks.length > 0);
      if (this.#isEnded && this.#sources.length === 0) return;
      const ready = this.#sources.filter(({ blocks }) => blocks.length > 0);
      const due = this.#sources.map(({ blocks, dueAtMs }) => (blocks.length > 0 ? 0 : dueAtMs));
      const waitMs = Math.max(0, ...due) - performance.now();
      if (ready.length === 0) await this.#change();
      else if (waitMs > 0) await this.#change(waitMs);
      else yield takeOldest(ready);
    }
  }

  async #change(timeoutMs?: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wake = resolve;
    using _timer = timeoutMs === undefined ? undefined : setTimeout(() => this.#wake(), timeoutMs);
    await promise;
  }
}

const timeOf = (item: NodeLogItem) => ('record' in item ? item.record.atNs : 0n);
const headOf = ({ blocks, at }: Source) => blocks[0]?.[at] as NodeLogItem;

/** Takes items in time order until one source reaches the end of its block. */
function takeOldest(sources: readonly Source[]): LogBlock {
  const items: NodeLogItem[] = [];
  while (items.length < BLOCK_ITEMS_MAX) {
    const oldest = sources.reduce((a, b) => (timeOf(headOf(b)) < timeOf(headOf(a)) ? b : a));
    items.push(headOf(oldest));
    if (++oldest.at !== oldest.blocks[0]?.length) continue;
    oldest.blocks.shift();
    oldest.at = 0;
    oldest.resume();
    break;
  }
  return items;
}
