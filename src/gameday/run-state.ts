import { setMaxListeners } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { AgentError } from '../base/error.ts';
import { toolFailed } from '../cli/error.ts';
import { emptyRecording } from './core/recording.ts';

/** What all parts of a running scenario share: its clock, its recording and its cancellation. */
export class RunState {
  readonly recording = emptyRecording();
  readonly warnings = new Set<string>();
  readonly signal: AbortSignal;
  readonly progress: (text: string) => void;
  /** False during the warm-up, which is not measured. */
  hasStarted = false;
  readonly #failed = new AbortController();
  #startMs = performance.now();

  /** @param signal Aborted with a `CliError`. */
  constructor(signal: AbortSignal, progress: (text: string) => void) {
    this.signal = AbortSignal.any([signal, this.#failed.signal]);
    this.progress = progress;
    setMaxListeners(0, this.signal);
  }

  /** Ends the warm-up, and sets the clock to 0. */
  start(): void {
    this.#startMs = performance.now();
    this.hasStarted = true;
  }

  /** Stops the run from a background activity. */
  abort(message: string): void {
    this.#failed.abort(runFailure(message));
  }

  now(): number {
    return performance.now() - this.#startMs;
  }

  /** @throws The reason of the abort. */
  async sleep(ms: number): Promise<void> {
    await delay(Math.max(0, ms), undefined, { signal: this.signal }).catch(() => {});
    this.signal.throwIfAborted();
  }
}

export const runFailure = (message: string) => toolFailed('gameday', message);

/** Rethrows a bug. */
export function messageOf(error: unknown): string {
  if (error instanceof AgentError) return error.message;
  throw error;
}

/** A call during another one shares its result. */
export function joined<Result>(work: () => Promise<Result>): () => Promise<Result> {
  let running: Promise<Result> | undefined;
  return () => {
    running ??= work().finally(() => {
      running = undefined;
    });
    return running;
  };
}
