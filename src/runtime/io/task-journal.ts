import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import * as z from 'zod';
import { errorMessage } from '../../base/error.ts';
import { writeFileAtomically } from '../../base/io/atomic-file.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { parseJson } from '../../base/json.ts';
import type { Logger } from '../../base/logger.ts';
import { compareTaskStates, isTerminal, type TaskStatus } from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import { taskStatusSchema } from '../../model/task-schemas.ts';

/** Combines status changes in quick succession into one write. */
const WRITE_DELAY_MS = 200;
/** The managers acknowledge the end of an attempt well within this time. */
const ATTEMPT_DELAY_MS = 1_500;

const status: z.ZodType<TaskStatus> = taskStatusSchema.omit({ health: true, data: true });

const schema = z.object({ schema: z.literal(1), tasks: z.record(z.string(), status) });

/**
 * Saves the task statuses of this node for the next agent: the managers may not have received the last ones, and a
 * runtime does not know why a task ended. No task depends on the file, so a corrupt one is ignored.
 *
 * A write waits for the disk only while the file has an end, or the outcome of a switchover, that the managers have not
 * stored. A power loss makes the
 * other statuses obsolete.
 */
export class TaskJournal {
  readonly #path: string;
  readonly #log: Logger;
  readonly #statuses: ReadonlyMap<TaskId, TaskStatus>;
  readonly #acknowledged = new WeakSet<TaskStatus>();
  readonly #onFailure: ((error: unknown) => void) | undefined;
  #timer: NodeJS.Timeout | undefined;
  readonly #attempts = new Map<TaskId, NodeJS.Timeout>();

  /** @param statuses Live map, written as it is at the time of each write. */
  constructor(
    path: string,
    statuses: ReadonlyMap<TaskId, TaskStatus>,
    log: Logger,
    onFailure?: (error: unknown) => void,
  ) {
    this.#onFailure = onFailure;
    this.#path = path;
    this.#statuses = statuses;
    this.#log = log;
  }

  read(): ReadonlyMap<TaskId, TaskStatus> {
    if (!existsSync(this.#path)) return new Map();
    const parsed = schema.safeParse(parseJson(readOrEmpty(this.#path)));
    if (parsed.success) return new Map(Object.entries(parsed.data.tasks) as [TaskId, TaskStatus][]);
    this.#log.warn({ path: this.#path }, 'saved task statuses are corrupt: ignored');
    return new Map();
  }

  /** Notes that the managers have stored this status. */
  acknowledge(status: TaskStatus): void {
    this.#acknowledged.add(status);
  }

  /** Schedules a write, unless one is already pending. */
  touch(): void {
    this.#timer ??= setTimeout(() => this.flush(), WRITE_DELAY_MS);
  }

  /** Schedules a write for an attempt of a crash loop, which is dropped if the managers have stored the attempt's end by then. */
  touchAttempt(id: TaskId): void {
    if (this.#attempts.has(id)) return;
    const check = () => {
      this.#attempts.delete(id);
      const status = this.#statuses.get(id);
      if (status === undefined || compareTaskStates(status.state, 'ready') <= 0) return;
      if (!isTerminal(status.state) || !this.#acknowledged.has(status)) this.touch();
    };
    this.#attempts.set(id, setTimeout(check, ATTEMPT_DELAY_MS));
  }

  /** @param isDurable The write must survive a power loss, whatever the statuses are. */
  flush(isDurable = false): void {
    if (this.#timer === undefined && this.#attempts.size === 0) return;
    this.#stopTimers();
    const tasks: Record<string, object> = {};
    for (const [id, { health: _, data: __, overdue: ___, ...saved }] of this.#statuses)
      tasks[id] = saved;
    const text = `${JSON.stringify({ schema: 1, tasks })}\n`;
    const hasOnlyCopy = this.#statuses
      .values()
      .some((one) => (isTerminal(one.state) || one.switchover) && !this.#acknowledged.has(one));
    try {
      if (hasOnlyCopy || isDurable) writeFileAtomically(this.#path, text);
      else {
        writeFileSync(`${this.#path}.partial`, text, { mode: 0o600 });
        renameSync(`${this.#path}.partial`, this.#path);
      }
    } catch (error) {
      this.#log.warn({ error: errorMessage(error) }, 'task statuses not saved');
      this.#onFailure?.(error);
    }
  }

  #stopTimers(): void {
    for (const timer of [this.#timer, ...this.#attempts.values()]) clearTimeout(timer);
    this.#timer = undefined;
    this.#attempts.clear();
  }

  remove(): void {
    this.#stopTimers();
    rmSync(this.#path, { force: true });
  }
}
