import { setTimeout as delay } from 'node:timers/promises';
import { backoffMs, withJitter } from '../../../base/backoff.ts';
import { isResticError } from './process.ts';

const FIRST_DELAY_MS = 1_000;
const DELAY_MS_MAX = 60_000;

/**
 * Repeats commands that another process's lock has turned away, which happens before they change anything.
 * restic's own `--retry-lock` needs 0.16, and would keep waiting for a lock whose owner has died.
 */
export class LockWait {
  readonly #removeStaleLocks: () => Promise<void>;
  readonly #signal: AbortSignal;
  /** Shared by all commands, so that a run of many stays bounded. */
  #remainingMs: number;

  constructor(totalMs: number, removeStaleLocks: () => Promise<void>, signal: AbortSignal) {
    this.#remainingMs = totalMs;
    this.#removeStaleLocks = removeStaleLocks;
    this.#signal = signal;
  }

  async run<Result>(command: () => Promise<Result>, waitMsMax = Infinity): Promise<Result> {
    let waitedMs = 0;
    for (let delayMs = FIRST_DELAY_MS; ; delayMs = backoffMs(delayMs, 1, DELAY_MS_MAX)) {
      try {
        return await command();
      } catch (error) {
        const allowedMs = Math.min(this.#remainingMs, waitMsMax - waitedMs);
        if (!isResticError(error, 'locked') || allowedMs <= 0) throw error;
        // Two processes that lock simultaneously both back off, so the jitter keeps them from colliding again.
        const ms = Math.min(allowedMs, Math.ceil(withJitter(delayMs, Math.random())));
        waitedMs += ms;
        this.#remainingMs -= ms;
        await delay(ms, undefined, { signal: this.#signal });
      }
      await this.#removeStaleLocks();
    }
  }
}
