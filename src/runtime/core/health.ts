import type { Core } from '../../base/core.ts';
import type { Health, HealthConfig } from '../../model/service-model.ts';

/** Docker's defaults, used for absent and zero values. */
export const HEALTH_DEFAULTS = {
  intervalMs: 30_000,
  timeoutMs: 30_000,
  startPeriodMs: 0,
  startIntervalMs: 5000,
  retries: 3,
};

/** Check output that is kept. */
export const HEALTH_OUTPUT_BYTES_MAX = 4096;

/** Saved, so that the next agent continues from it. */
export interface HealthState {
  readonly health: Exclude<Health, 'none'>;
  /** Counted failures since the last success. */
  readonly failingStreak: number;
}

export type HealthInput =
  /** `exitCode` is undefined if the check could not be run or timed out. */
  | {
      readonly kind: 'result';
      readonly exitCode: number | undefined;
      readonly output: string;
    }
  | { readonly kind: 'timeout' };

export interface HealthReady {
  /** Run the check and answer with one `result`. */
  readonly probe: boolean;
  /** New health, with the output of the check that changed it. */
  readonly change?: HealthState & { readonly output: string };
}

/** `NONE` disables the image's check; the host runtime has no images, so there it means the same as no check. */
export function hasHealthCheck(config: HealthConfig | undefined): config is HealthConfig {
  const [kind, ...args] = config?.test ?? [];
  return (kind === 'CMD' || kind === 'CMD-SHELL') && args.length > 0;
}

export function healthCommand(config: HealthConfig): readonly string[] {
  const [kind, ...args] = config.test ?? [];
  return kind === 'CMD-SHELL' ? ['/bin/sh', '-c', args[0] ?? ''] : args;
}

function settingOf(config: HealthConfig, name: keyof typeof HEALTH_DEFAULTS): number {
  const value = config[name] ?? 0;
  return value > 0 ? value : HEALTH_DEFAULTS[name];
}

export const healthTimeoutMs = (config: HealthConfig) => settingOf(config, 'timeoutMs');

/**
 * Schedules health checks and evaluates their results by Docker's rules (moby, daemon/health.go):
 *
 * - The first check runs one interval after the start, each further one an interval after the end of the previous one.
 * - During the start period, until the first success, the start interval applies and failures do not count.
 * - One success makes the task healthy; `retries` consecutive counted failures make it unhealthy.
 */
export class HealthMonitor implements Core<HealthInput, HealthReady> {
  readonly #config: HealthConfig;
  readonly #startedMs: number;
  #health: HealthState['health'];
  #failingStreak: number;
  /** Start time of the check in progress. */
  #probeMs: number | undefined;
  #deadlineMs: number | undefined;
  #isProbeDue = false;
  #change: HealthReady['change'];

  /**
   * @param startedMs Start of the task on the clock of `step`; may be negative.
   * @param state Saved by a previous agent.
   */
  constructor(
    config: HealthConfig,
    startedMs: number,
    nowMs: number,
    state: HealthState = { health: 'starting', failingStreak: 0 },
  ) {
    this.#config = config;
    this.#startedMs = startedMs;
    this.#health = state.health;
    this.#failingStreak = state.failingStreak;
    this.#deadlineMs = nowMs + this.#intervalMs(nowMs);
  }

  get state(): HealthState {
    return { health: this.#health, failingStreak: this.#failingStreak };
  }

  step(input: HealthInput, nowMs: number): void {
    if (input.kind === 'timeout') this.#onTimeout(nowMs);
    else this.#onResult(input.exitCode, input.output, nowMs);
  }

  takeReady(): HealthReady {
    const ready = { probe: this.#isProbeDue, ...(this.#change && { change: this.#change }) };
    this.#isProbeDue = false;
    this.#change = undefined;
    return ready;
  }

  nextDeadlineMs(): number | undefined {
    return this.#deadlineMs;
  }

  #onTimeout(nowMs: number): void {
    if (this.#deadlineMs === undefined || nowMs < this.#deadlineMs) return;
    this.#deadlineMs = undefined;
    this.#probeMs = nowMs;
    this.#isProbeDue = true;
  }

  #onResult(exitCode: number | undefined, output: string, nowMs: number): void {
    if (this.#probeMs === undefined) return;
    const isEarly = this.#isStarting(this.#probeMs);
    this.#probeMs = undefined;
    if (exitCode === 0) {
      this.#failingStreak = 0;
      this.#become('healthy', output);
    } else if (!isEarly) {
      this.#failingStreak += 1;
      if (this.#failingStreak >= settingOf(this.#config, 'retries'))
        this.#become('unhealthy', output);
    }
    this.#deadlineMs = nowMs + this.#intervalMs(nowMs);
  }

  #become(health: HealthState['health'], output: string): void {
    if (health === this.#health) return;
    this.#health = health;
    this.#change = { ...this.state, output };
  }

  #isStarting(atMs: number): boolean {
    const isInPeriod = atMs - this.#startedMs < settingOf(this.#config, 'startPeriodMs');
    return isInPeriod && this.#health === 'starting';
  }

  #intervalMs(nowMs: number): number {
    return settingOf(this.#config, this.#isStarting(nowMs) ? 'startIntervalMs' : 'intervalMs');
  }
}
