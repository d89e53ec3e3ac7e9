import type { ServiceObject, TaskObject } from '../../../src/model/service-model.ts';
import { Violation } from '../raft/violation.ts';

/** Checks the invariants of scheduled jobs by the processes that nodes start. */
export class RunChecker {
  /** The due times of the runs that have begun, in their order, by the name of their job. */
  readonly begun = new Map<string, number[]>();
  /** The task that has run for each due time and slot. */
  readonly started = new Map<string, TaskObject>();
  /** Due times advance until this is set. */
  hasClockStepped = false;

  onService(before: ServiceObject | undefined, after: ServiceObject | undefined): void {
    const { schedule, iteration = 0 } = after?.job ?? {};
    if (after === undefined || schedule === undefined) return;
    if (iteration === (before?.job?.iteration ?? 0)) return;
    const { name, labels } = after.spec;
    if (before?.spec !== after.spec) throw new Violation(`an update has started a run of ${name}`);
    if (before.job?.schedule?.isRunning && labels['shoal.schedule.overlap'] !== 'replace')
      throw new Violation(`two runs of ${name} overlap`);
    const { dueMs = 0 } = schedule;
    const begun = this.begun.get(name) ?? [];
    if (this.hasClockStepped ? begun.includes(dueMs) : dueMs <= (begun.at(-1) ?? 0))
      throw new Violation(`${name} begins ${dueMs} twice`);
    this.begun.set(name, [...begun, dueMs]);
  }

  onStarted(task: TaskObject): void {
    const { serviceName, serviceLabels, dueMs, slot, nodeId, spec } = task;
    if (serviceLabels['shoal.schedule'] === undefined) return;
    if (dueMs === undefined) throw new Violation(`${serviceName} runs without a due time`);
    const key = `${serviceName} ${dueMs} ${slot || nodeId}`;
    const other = this.started.get(key);
    if (other !== undefined && spec.restart?.condition === 'none')
      throw new Violation(`${key} has run twice: ${other.id} and ${task.id}`);
    this.started.set(key, task);
  }
}
