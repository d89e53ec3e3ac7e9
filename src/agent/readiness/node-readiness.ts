import { readLabel } from '../../model/labels.ts';
import type { ReadinessWatch } from '../../runtime/index.ts';
import { ReadyWait } from './ready-wait.ts';
import { type ReadinessDependencies, WatchedTask } from './watched-task.ts';

/** A successor must open its ports within the limit, so only those count that a task has opened within this share. */
const LISTENER_SHARE = 3 / 4;
/** The kernel walks all sockets of the host for each look, so the looks at running tasks are this far apart. */
const LOOK_GAP_MS = 50;
const FIRST_LOOK_MS = 1000;
const OUTAGE_LOOK_MS_MAX = 3_600_000;
const STANDBY_LOOK_MS = 30_000;

/** Waits until this node's tasks serve, and tells the managers on which ports they do (ADR 62). */
export class NodeReadiness {
  readonly #deps: ReadinessDependencies;
  #nextLookMs = 0;

  constructor(dependencies: ReadinessDependencies) {
    this.#deps = dependencies;
  }

  /** @returns Why the task has failed, or `undefined` once it is ready. Rejects if the watch is aborted. */
  async watch(watch: ReadinessWatch): Promise<string | undefined> {
    const task = new WatchedTask(watch, this.#deps);
    const error = watch.isAdopted ? undefined : await new ReadyWait(task, watch, this.#deps).run();
    // A look fails only if the task has ended, which the runtime reports.
    if (error === undefined) void this.#follow(task, watch.signal).catch(() => undefined);
    return error;
  }

  /**
   * Looks for listeners that open late and for probes that begin to pass, at doubling ages of the task. After that only
   * a standby costs anything, until it takes over. A task that does not serve at all is checked at slowly growing
   * intervals, because a rollback may be waiting for it.
   */
  async #follow(task: WatchedTask, signal: AbortSignal): Promise<void> {
    const endMs = (task.limitMs || readLabel('shoal.ready-timeout')) * LISTENER_SHARE;
    const { nowMs, pause } = this.#deps;
    await pause(FIRST_LOOK_MS, signal);
    for (;;) {
      this.#nextLookMs = Math.max(this.#nextLookMs + LOOK_GAP_MS, nowMs());
      await pause(Math.max(0, this.#nextLookMs - nowMs()), signal);
      await task.look(!task.passesProbes);
      task.report();
      const isSettled = 2 * task.ageMs > endMs;
      if (task.outage)
        await pause(Math.min(Math.max(FIRST_LOOK_MS, task.ageMs / 4), OUTAGE_LOOK_MS_MAX), signal);
      else if (isSettled && task.excused.standbyPorts.length === 0) return;
      else await pause(isSettled ? STANDBY_LOOK_MS : task.ageMs, signal);
    }
  }
}
