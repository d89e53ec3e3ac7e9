import type { TaskStatus } from '../../../model/service-model.ts';
import type { TaskId } from '../../../model/swarm-model.ts';
import { REPORTS_MAX, type TaskReport } from '../../wire/task-model.ts';

/** Least time between two messages; reports in between are batched. */
const INTERVAL_MS = 100;
/** Pause after a failed message. */
const RETRY_MS = 1_000;

/** JSON characters per message, approximately. Fits a frame at three bytes per character. */
const MESSAGE_CHARS_MAX = 262_144;
/** Longest text in a report that managers accept. */
const REPORT_TEXT_CHARS_MAX = 1_024;

export interface TaskReportsConfig {
  /** Resolves when the reports are committed. */
  send(reports: readonly TaskReport[]): Promise<void>;
  committed?(reports: readonly TaskReport[]): void;
}

/**
 * The latest status of each assigned task, sent until it is committed. Each new session sends all of
 * them again: the previous manager may have failed before its proposal was committed.
 */
export class TaskReports {
  readonly #config: TaskReportsConfig;
  readonly #latest = new Map<TaskId, TaskStatus>();
  readonly #unsent = new Set<TaskId>();
  #isOpen = false;
  #isSending = false;
  #sentAtMs = Number.NEGATIVE_INFINITY;
  #timer: NodeJS.Timeout | undefined;

  constructor(config: TaskReportsConfig) {
    this.#config = config;
  }

  add(reports: readonly TaskReport[]): void {
    for (const { taskId, status } of reports) {
      this.#latest.set(taskId, truncated(status));
      this.#unsent.add(taskId);
    }
    this.#schedule(0);
  }

  /** Call when a session opens: the latest status of every task is sent again. */
  resume(): void {
    this.#isOpen = true;
    for (const id of this.#latest.keys()) this.#unsent.add(id);
    this.#schedule(0);
  }

  /** Call when the session closes. Reports are held until `resume`. */
  pause(): void {
    this.#isOpen = false;
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /** Forgets all tasks except the assigned ones. */
  keep(assigned: ReadonlyMap<TaskId, unknown>): void {
    for (const id of this.#latest.keys()) {
      if (assigned.has(id)) continue;
      this.#latest.delete(id);
      this.#unsent.delete(id);
    }
  }

  #schedule(waitMs: number): void {
    if (!this.#isOpen || this.#isSending || this.#unsent.size === 0) return;
    const sinceMs = performance.now() - this.#sentAtMs;
    this.#timer ??= setTimeout(() => void this.#send(), Math.max(waitMs, INTERVAL_MS - sinceMs, 0));
  }

  async #send(): Promise<void> {
    this.#timer = undefined;
    const reports = this.#takeBatch();
    this.#isSending = true;
    this.#sentAtMs = performance.now();
    let waitMs = 0;
    try {
      await this.#config.send(reports);
      this.#config.committed?.(reports);
    } catch {
      for (const { taskId } of reports) if (this.#latest.has(taskId)) this.#unsent.add(taskId);
      waitMs = RETRY_MS;
    }
    this.#isSending = false;
    this.#schedule(waitMs);
  }

  #takeBatch(): readonly TaskReport[] {
    const reports: TaskReport[] = [];
    let chars = 0;
    for (const taskId of this.#unsent) {
      const status = this.#latest.get(taskId);
      if (status === undefined) continue;
      chars += JSON.stringify(status).length;
      if (reports.length >= REPORTS_MAX || (reports.length > 0 && chars > MESSAGE_CHARS_MAX)) break;
      reports.push({ taskId, status });
    }
    for (const { taskId } of reports) this.#unsent.delete(taskId);
    return reports;
  }
}

/** Managers close the session on longer texts. */
function truncated(status: TaskStatus): TaskStatus {
  const { message, error } = status;
  return {
    ...status,
    message: message.slice(0, REPORT_TEXT_CHARS_MAX),
    ...(error !== undefined && { error: error.slice(0, REPORT_TEXT_CHARS_MAX) }),
  };
}
