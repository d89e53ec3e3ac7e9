import type { TaskState } from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import {
  hasNetworks,
  type PendingAction,
  type PendingKind,
  statusOf,
  type TaskEntry,
} from './task-entry.ts';
import type { ActionDraft, TaskAction, TaskReady } from './task-input.ts';

/** Collects the outputs of `TaskCore`, and records in each entry what it waits for. */
export class TaskOutputs {
  #lastAction = 0;
  readonly #actions: TaskAction[] = [];
  readonly #reports: TaskReady['reports'][number][] = [];
  readonly #forgotten: TaskId[] = [];

  /** The number of the latest action. */
  get lastAction(): number {
    return this.#lastAction;
  }

  take(): TaskReady {
    return {
      actions: this.#actions.splice(0),
      reports: this.#reports.splice(0),
      forgotten: this.#forgotten.splice(0),
    };
  }

  unwire(entry: TaskEntry): void {
    // Unwire also if `wire` was only in progress, because it may have created interfaces.
    if (entry.network !== 'detached' || hasNetworks(entry))
      this.#actions.push({ kind: 'unwire', id: entry.id });
    entry.network = 'detached';
  }

  act(entry: TaskEntry, draft: ActionDraft, deadlineMs: number | undefined): void {
    const { id, runtime } = entry;
    const action = this.setPending(entry, draft.kind, deadlineMs);
    this.#actions.push({ ...draft, id, runtime, action });
  }

  /** @param deadlineMs When to stop waiting for the cancelled action. */
  cancel({ id, runtime }: TaskEntry, pending: PendingAction, deadlineMs: number): void {
    pending.isCancelled = true;
    pending.deadlineMs = deadlineMs;
    this.#actions.push({ kind: 'cancel', id, runtime, action: pending.action });
  }

  setPending(entry: TaskEntry, kind: PendingKind, deadlineMs: number | undefined): number {
    this.#lastAction += 1;
    entry.pending = { kind, action: this.#lastAction, deadlineMs, isCancelled: false };
    return this.#lastAction;
  }

  setState(entry: TaskEntry, state: TaskState, message: string): void {
    entry.state = state;
    entry.message = message;
    entry.hasStarted ||= state === 'starting';
    this.report(entry);
  }

  report(entry: TaskEntry): void {
    if (entry.assigned === undefined) return;
    this.#reports.push({ id: entry.id, status: statusOf(entry) });
  }

  forget(id: TaskId): void {
    this.#forgotten.push(id);
  }
}
