import { errorMessage } from '../../base/error.ts';
import { addHousekeeping } from '../../base/io/housekeeping.ts';
import { type Runtime, RuntimeError } from '../../runtime/index.ts';
import type { Log } from '../host/log.ts';

/** A user may remove a keeper, and Podman starts none after a boot. */
const REPAIR_MS = 30_000;

/** Makes the container runtime keep the volumes of this node's pinned replicas from being pruned. */
export class KeptVolumes {
  readonly #runtimes: readonly Pick<Runtime, 'keepVolumes'>[];
  readonly #log: Pick<Log, 'warn'>;
  readonly #stopRepairs: () => void;
  /** Unknown until a manager has sent them. */
  #names: readonly string[] | undefined;
  /** A node without such volumes does not poll its engine once it has removed all keepers. */
  #isSettled = true;
  #isRunning = false;
  #isOutdated = false;
  #lastError: string | undefined;

  constructor(runtimes: readonly Pick<Runtime, 'keepVolumes'>[], log: Pick<Log, 'warn'>) {
    this.#runtimes = runtimes;
    this.#log = log;
    this.#stopRepairs = addHousekeeping(() => this.repair(), REPAIR_MS);
  }

  set(names: readonly string[] | undefined): void {
    if (names === undefined || names.join() === this.#names?.join()) return;
    this.#names = names;
    this.#isSettled = false;
    this.repair();
  }

  repair(): void {
    if (this.#isSettled) return;
    this.#isOutdated = true;
    if (!this.#isRunning) void this.#run();
  }

  /** The volumes stay protected. */
  close(): void {
    this.#stopRepairs();
    this.#names = undefined;
    this.#isSettled = true;
  }

  /** The node leaves its swarm. */
  async release(): Promise<void> {
    this.close();
    await this.#apply([]);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#isOutdated && this.#names !== undefined) {
      const names = this.#names;
      this.#isOutdated = false;
      const isDone = await this.#apply(names);
      if (isDone && names.length === 0 && names === this.#names) this.#isSettled = true;
    }
    this.#isRunning = false;
  }

  async #apply(names: readonly string[]): Promise<boolean> {
    try {
      for (const runtime of this.#runtimes) await runtime.keepVolumes?.(names);
      this.#lastError = undefined;
      return true;
    } catch (error) {
      // An engine that is down is reported elsewhere.
      if (error instanceof RuntimeError && error.code === 'RUNTIME_UNAVAILABLE') return false;
      const output = errorMessage(error);
      if (output !== this.#lastError) this.#log.warn({ output }, 'volume keepers not updated');
      this.#lastError = output;
      return false;
    }
  }
}
