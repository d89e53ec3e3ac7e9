/** Follows when a fault was really in effect, which can be for less time than it was requested. */
import type { ListedFault } from '../../faults/wire/messages.ts';
import { holdsTasks, signalsTasks } from '../../faults/wire/syntax.ts';
import { FAULT_END_MARGIN_MS, type Window } from './recording.ts';

/** A task on the fault's first side that has a process, or is starting one. */
export interface LiveTask {
  readonly id: string;
  /** The name of its replica, such as `db.1`. */
  readonly name: string;
  readonly nodeId: string;
  readonly pid: number | undefined;
}

export interface EarlyEnd {
  /** The effect was last seen at this time. */
  readonly atMs: number;
  /** For example `db.1 was restarted`. */
  readonly reason: string;
  /** The replica that escaped the fault. Absent if the fault was removed. */
  readonly replica?: string;
}

/**
 * The window only shrinks: what follows the requested end counts as healing. Each observation is a request that took
 * some time, and is dated so that the window never includes a moment without the effect.
 *
 * - A fault of processes ends when one of its replicas has a new process.
 * - `stop` and `crash` begin when the old processes are gone, because a program may serve until its grace period ends.
 * - Any other fault of tasks follows a replica to its next task, unless that is on a node which could not take part.
 * - A flapping fault hits again and again, so it counts with its whole length.
 */
export class FaultEffect {
  readonly fault: ListedFault;
  readonly planned: Window;
  /** Whether observations of tasks can change the window. */
  readonly followsTasks: boolean;
  /** Infinite until the effect is seen. */
  fromMs: number;
  end: EarlyEnd | undefined;
  #hit: readonly LiveTask[];
  #tasksSeenMs: number;
  #listedMs: number | undefined;

  /** @param tasks Those from just before the step. */
  constructor(fault: ListedFault, stepStartMs: number, tasks: readonly LiveTask[]) {
    const fromMs = stepStartMs + fault.afterMs;
    this.fault = fault;
    this.planned = { fromMs, toMs: fromMs + fault.forMs };
    this.followsTasks =
      fault.flapMs === undefined && (signalsTasks(fault) || fault.warnings !== undefined);
    this.fromMs = this.followsTasks && holdsTasks(fault) ? Infinity : fromMs;
    this.#hit = tasks;
    this.#tasksSeenMs = fromMs;
  }

  /** @param limitMs The step ended its faults at this time. The window is empty if the effect was never seen. */
  window(limitMs = Infinity): Window {
    const toMs = Math.min(this.planned.toMs, this.end?.atMs ?? Infinity, limitMs);
    return { fromMs: Math.min(this.fromMs, toMs), toMs };
  }

  /** False for a fault that the step ended at `limitMs`, or that was removed, before it was due. */
  hasBegun(limitMs: number): boolean {
    return this.end?.replica !== undefined || this.planned.fromMs < this.window(limitMs).toMs;
  }

  observeTasks(request: Window, tasks: readonly LiveTask[]): void {
    if (!this.followsTasks || !this.#isOpen(request)) return;
    if (request.toMs < this.planned.fromMs - FAULT_END_MARGIN_MS) {
      this.#hit = tasks.filter(({ pid }) => pid);
      return;
    }
    const isHit = ({ id, pid }: LiveTask) =>
      this.#hit.some((one) => one.id === id && one.pid === pid);
    const escaped = tasks.find((task) => !isHit(task) && this.#escapes(task));
    if (escaped !== undefined) {
      const verb = signalsTasks(this.fault) ? 'restarted' : 'moved to another node';
      const { name } = escaped;
      this.end = { atMs: this.#tasksSeenMs, reason: `${name} was ${verb}`, replica: name };
      return;
    }
    this.#tasksSeenMs = Math.max(this.#tasksSeenMs, request.fromMs);
    if (this.fromMs === Infinity && !tasks.some(isHit))
      this.fromMs = Math.max(this.planned.fromMs, request.toMs);
  }

  /** @param ids The faults that the connected manager has. One that the runner applies itself is never among them. */
  observeFaults(request: Window, ids: readonly string[]): void {
    if (!this.#isOpen(request)) return;
    if (ids.includes(this.fault.id)) this.#listedMs = Math.max(this.#listedMs ?? 0, request.fromMs);
    else if (this.#listedMs !== undefined)
      this.end = {
        atMs: Math.max(this.planned.fromMs, this.#listedMs),
        reason: 'it was removed',
      };
  }

  /** Whether something that finished at this time may have run without the effect. */
  isOverAt(atMs: number): boolean {
    // A new process can serve a moment before the manager knows of it.
    const marginMs = this.end?.replica === undefined ? 0 : FAULT_END_MARGIN_MS;
    return this.end !== undefined && atMs > this.end.atMs - marginMs;
  }

  #isOpen(request: Window): boolean {
    return this.end === undefined && request.toMs < this.planned.toMs - FAULT_END_MARGIN_MS;
  }

  #escapes({ name, nodeId }: LiveTask): boolean {
    const earlier = this.#hit.filter((one) => one.name === name);
    return earlier.some((one) => signalsTasks(this.fault) || one.nodeId !== nodeId);
  }
}
