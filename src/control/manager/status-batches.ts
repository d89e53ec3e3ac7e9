import type { CommandBody } from '../store/index.js';

/** A manager proposes statuses at most this often. */
const INTERVAL_MS = 10;
const BATCH_COMMANDS_MAX = 256;
/** A batch ends at this many JSON characters, so that it fits a frame. One node's message may be as large. */
const BATCH_CHARS_MAX = 65_536;

export type StatusCommand = Extract<CommandBody, { readonly kind: 'task_status' }>;

interface Batch {
  readonly commands: StatusCommand[];
  chars: number;
  readonly committed: Promise<unknown>;
  readonly send: () => void;
}

/**
 * Joins the task statuses that many nodes report at about the same time into one transaction. Without this each would be
 * a log entry, and a large deployment would cause a snapshot every few seconds. The store never refuses a status, so one
 * node's report cannot fail another's.
 */
export class StatusBatches {
  readonly #propose: (commands: readonly StatusCommand[]) => Promise<unknown>;
  #open: Batch | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(propose: (commands: readonly StatusCommand[]) => Promise<unknown>) {
    this.#propose = propose;
  }

  /** Resolves when the command is committed. The first one after a pause is not delayed. */
  add(command: StatusCommand): Promise<unknown> {
    const chars = JSON.stringify(command).length;
    const { commands = [], chars: taken = 0 } = this.#open ?? {};
    if (commands.length >= BATCH_COMMANDS_MAX || taken + chars > BATCH_CHARS_MAX) this.#send();
    this.#open ??= this.#newBatch();
    const batch = this.#open;
    batch.commands.push(command);
    batch.chars += chars;
    if (this.#timer === undefined) this.#onInterval();
    return batch.committed;
  }

  #newBatch(): Batch {
    const commands: StatusCommand[] = [];
    let send = () => {};
    const committed = new Promise((resolve) => {
      send = () => resolve(this.#propose(commands));
    });
    return { commands, chars: 0, committed, send };
  }

  #onInterval(): void {
    this.#timer = this.#open && setTimeout(() => this.#onInterval(), INTERVAL_MS);
    this.#send();
  }

  #send(): void {
    const batch = this.#open;
    this.#open = undefined;
    batch?.send();
  }
}
