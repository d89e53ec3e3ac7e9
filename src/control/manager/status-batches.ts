import type { CommandBody } from '../store/index.ts';

/** A manager proposes statuses at most this often. */
const INTERVAL_MS = 10;
const BATCH_COMMANDS_MAX = 256;
/** A batch ends at this many JSON characters, so that it fits a frame. One node's message may be as large. */
const BATCH_CHARS_MAX = 65_536;
/**
 * A manager proposes 400 reports at once, and then 800 a second. Each costs the leader about 0.5 ms, and a site that
 * returns has thousands, which would delay its heartbeats.
 */
const PACE = { burstMs: 500, reportMs: 1.25 };

export type StatusCommand = Extract<CommandBody, { readonly kind: 'task_status' }>;

export interface StatusStore {
  /** Returns the command without the reports that the store already has. */
  withoutKnown(command: StatusCommand): StatusCommand;
  propose(commands: readonly StatusCommand[]): Promise<unknown>;
}

interface Waiting {
  readonly command: StatusCommand;
  resolve(committed: Promise<unknown> | undefined): void;
}

/**
 * Joins the task statuses that many nodes report at about the same time into one transaction. Without this each would be
 * a log entry, and a large deployment would cause a snapshot every few seconds. The store never refuses a status, so one
 * node's report cannot fail another's.
 *
 * A node waits for its answer before it sends more, and then sends only the latest status of each task. So the queue
 * stays as short as the list of nodes, apart from repetitions, which cost nothing once the first is committed.
 */
export class StatusBatches {
  readonly #store: StatusStore;
  readonly #waiting: Waiting[] = [];
  /** This time advances with each proposed report (GCRA). */
  #pacedUntilMs = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(store: StatusStore) {
    this.#store = store;
  }

  /** Resolves when the command is committed. The first one after a pause is not delayed. */
  async add(command: StatusCommand): Promise<unknown> {
    // A node repeats all reports after it changes its manager.
    if (this.#store.withoutKnown(command).reports.length === 0) return;
    return new Promise((resolve) => {
      this.#waiting.push({ command, resolve });
      if (this.#timer === undefined) this.#onInterval();
    });
  }

  #onInterval(): void {
    this.#timer = undefined;
    if (this.#waiting.length === 0) return;
    this.#timer = setTimeout(() => this.#onInterval(), INTERVAL_MS);
    const nowMs = performance.now();
    this.#pacedUntilMs = Math.max(this.#pacedUntilMs, nowMs);
    while (this.#mayTake(nowMs)) this.#sendBatch(nowMs);
  }

  #mayTake(nowMs: number): boolean {
    return this.#waiting.length > 0 && this.#pacedUntilMs - nowMs < PACE.burstMs;
  }

  #sendBatch(nowMs: number): void {
    const batch: Waiting[] = [];
    let chars = 0;
    while (this.#mayTake(nowMs) && batch.length < BATCH_COMMANDS_MAX) {
      const [next] = this.#waiting as [Waiting];
      const command = this.#store.withoutKnown(next.command);
      chars += JSON.stringify(command).length;
      if (chars > BATCH_CHARS_MAX && batch.length > 0) break;
      this.#waiting.shift();
      this.#pacedUntilMs += PACE.reportMs * command.reports.length;
      if (command.reports.length === 0) next.resolve(undefined);
      else batch.push({ ...next, command });
    }
    if (batch.length === 0) return;
    const committed = this.#store.propose(batch.map(({ command }) => command));
    for (const { resolve } of batch) resolve(committed);
  }
}
