import { unreachable } from '../../base/assert.ts';
import type { Core } from '../../base/core.ts';
import { Prng } from '../../base/prng.ts';
import type { CheckConfig } from '../../model/check-labels.ts';

/** Concurrent checks of a node; further due checks wait. */
export const CHECKS_AT_ONCE_MAX = 32;
/** Fraction of the interval by which a check is early or late, so that checks do not synchronize. */
const JITTER = 0.1;

export interface CheckedTask {
  readonly id: string;
  /** A standby has become ready without passing its check. It starts out as failing, with its own interval. */
  readonly check: CheckConfig & { readonly standbyIntervalMs?: number | undefined };
}

export type ChecksInput =
  /** Replaces the set of checked tasks. */
  | { readonly kind: 'tasks'; readonly tasks: readonly CheckedTask[] }
  /** A check succeeded, failed or timed out; `run` is its number in `ChecksReady.starts`. */
  | { readonly kind: 'result'; readonly run: number; readonly isGood: boolean }
  | { readonly kind: 'timeout' };

interface CheckChange {
  readonly id: string;
  readonly isFailing: boolean;
  readonly isStandby?: true;
}

/** Processed in this order: `changes`, `starts`. Each started check is answered by one `result`. */
export interface ChecksReady {
  readonly changes: readonly CheckChange[];
  readonly starts: readonly { readonly run: number; readonly task: CheckedTask }[];
}

interface Checked {
  task: CheckedTask;
  dueMs: number;
  /** Number of the check in progress. */
  run: number | undefined;
  /** Consecutive successes and failures. */
  good: number;
  bad: number;
  isFailing: boolean;
}

/**
 * Schedules the active checks of this node's tasks. `fall` consecutive failures mark a task as failing, `rise`
 * consecutive successes clear the mark. A task that has not been checked yet is not failing.
 */
export class TaskChecks implements Core<ChecksInput, ChecksReady> {
  readonly #prng: Prng;
  readonly #checked = new Map<string, Checked>();
  /** Task of each check in progress, including checks of tasks that were removed from the set. */
  readonly #running = new Map<number, string>();
  #nextRun = 1;
  readonly #changes: CheckChange[] = [];
  readonly #starts: { run: number; task: CheckedTask }[] = [];
  readonly totals = { good: 0, bad: 0 };

  constructor(seed: number) {
    this.#prng = new Prng(seed);
  }

  get counts(): { readonly checked: number; readonly failing: number } {
    const failing = this.#checked
      .values()
      .filter(({ isFailing }) => isFailing)
      .toArray().length;
    return { checked: this.#checked.size, failing };
  }

  step(input: ChecksInput, nowMs: number): void {
    switch (input.kind) {
      case 'tasks':
        this.#setTasks(input.tasks, nowMs);
        break;
      case 'result':
        this.#onResult(input.run, input.isGood, nowMs);
        break;
      case 'timeout':
        break;
      default:
        unreachable(input);
    }
    this.#startDue(nowMs);
  }

  takeReady(): ChecksReady {
    return { changes: this.#changes.splice(0), starts: this.#starts.splice(0) };
  }

  nextDeadlineMs(): number | undefined {
    if (this.#running.size >= CHECKS_AT_ONCE_MAX) return undefined;
    let next: number | undefined;
    for (const { dueMs, run } of this.#checked.values())
      if (run === undefined && (next === undefined || dueMs < next)) next = dueMs;
    return next;
  }

  #setTasks(tasks: readonly CheckedTask[], nowMs: number): void {
    const wanted = new Map(tasks.map((task) => [task.id, task]));
    for (const [id, { isFailing }] of this.#checked) {
      if (wanted.has(id)) continue;
      this.#checked.delete(id);
      if (isFailing) this.#changes.push({ id, isFailing: false });
    }
    for (const task of wanted.values()) {
      const known = this.#checked.get(task.id);
      const isFailing = known === undefined && task.check.standbyIntervalMs !== undefined;
      if (isFailing) this.#changes.push({ id: task.id, isFailing, isStandby: true });
      if (known !== undefined) known.task = task;
      else
        this.#checked.set(task.id, {
          task,
          dueMs:
            nowMs +
            this.#prng.nextFloat() * (task.check.standbyIntervalMs ?? task.check.intervalMs),
          run: undefined,
          good: 0,
          bad: 0,
          isFailing,
        });
    }
  }

  #onResult(run: number, isGood: boolean, nowMs: number): void {
    const id = this.#running.get(run);
    if (id === undefined) return;
    this.#running.delete(run);
    const checked = this.#checked.get(id);
    if (checked?.run !== run) return;
    this.totals[isGood ? 'good' : 'bad'] += 1;
    const { standbyIntervalMs, rise, fall, ...check } = checked.task.check;
    const intervalMs = (checked.isFailing ? standbyIntervalMs : undefined) ?? check.intervalMs;
    checked.run = undefined;
    checked.dueMs = nowMs + intervalMs * (1 - JITTER + 2 * JITTER * this.#prng.nextFloat());
    checked.good = isGood ? checked.good + 1 : 0;
    checked.bad = isGood ? 0 : checked.bad + 1;
    const isFailing = checked.isFailing ? checked.good < rise : checked.bad >= fall;
    if (isFailing === checked.isFailing) return;
    checked.isFailing = isFailing;
    this.#changes.push({ id, isFailing });
  }

  /** Starts due checks, the most overdue first. */
  #startDue(nowMs: number): void {
    const free = CHECKS_AT_ONCE_MAX - this.#running.size;
    if (free <= 0) return;
    const due = this.#checked
      .values()
      .filter(({ dueMs, run }) => run === undefined && dueMs <= nowMs)
      .toArray()
      .sort((a, b) => a.dueMs - b.dueMs);
    for (const checked of due.slice(0, free)) {
      const run = this.#nextRun;
      this.#nextRun += 1;
      checked.run = run;
      this.#running.set(run, checked.task.id);
      this.#starts.push({ run, task: checked.task });
    }
  }
}
