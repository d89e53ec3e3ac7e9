/** Decides whether a fault tested the application: whether it reached it, and whether anything used it meanwhile. */
import type { Affected, ListedFault } from '../../faults/wire/messages.ts';
import { nameOf, readTerms } from '../../faults/wire/sides.ts';
import { holdsTasks } from '../../faults/wire/syntax.ts';
import type { FaultRecord, OperationCounts, Recording, Window } from './recording.ts';

interface PlacedTask {
  readonly nodeId: string;
  /** The terms that select it, such as `service:app_db`. */
  readonly terms: readonly string[];
}

export interface SidedFault {
  readonly fault: ListedFault;
  /** For a fault of nodes, the ids of those on its first side. */
  readonly nodeIds: readonly string[];
}

/** The first side is what a fault isolates, pauses, stops or kills. */
export function isOnFirstSide({ fault, nodeIds }: SidedFault, task: PlacedTask): boolean {
  if (fault.between === undefined) return nodeIds.includes(task.nodeId);
  return readTerms(fault.between.sides[0] ?? []).some((term) => task.terms.includes(nameOf(term)));
}

/** @param taskCount The tasks that were on the fault's first side when it started. */
export function effectOnApplication(fault: ListedFault, taskCount: number): Affected {
  const { affected, effect } = fault;
  if (affected === undefined)
    return { count: effect.kind === 'reboot' ? taskCount : 0, unit: 'tasks', isPartial: false };
  const { applicationCount = affected.count, unit, isPartial } = affected;
  return { count: applicationCount, unit, isPartial };
}

/** Counts the operations that started during a fault, or were blocked throughout it. */
export function countOperations(
  { history, requests, checks }: Recording,
  fault: FaultRecord,
): NonNullable<FaultRecord['operations']> {
  const none = () => ({ write: 0, read: 0, request: 0, command: 0 });
  const counts = { first: none(), other: none() };
  const firstSide = new Set(fault.firstSide);
  const add = (kind: keyof OperationCounts, place: string, { fromMs, toMs }: Window) => {
    if (fromMs < fault.toMs && (fromMs >= fault.fromMs || toMs >= fault.toMs))
      counts[firstSide.has(place) ? 'first' : 'other'][kind]++;
  };
  for (const { kind, place, startMs, endMs } of history)
    add(kind, place, { fromMs: startMs, toMs: endMs });
  for (const { node, place = node, atMs, tookMs, isSkipped } of requests)
    if (!isSkipped) add('request', place, { fromMs: atMs, toMs: atMs + tookMs });
  for (const check of checks)
    if (check.step === fault.step && check.verdict !== 'not-run')
      add('command', check.place, check);
  return counts;
}

/** Such a fault had an effect, unlike one that affected nothing, but not on the application. */
export const touchedOnlyShoal = ({ fault, application }: FaultRecord): boolean =>
  application?.count === 0 && fault.affected?.count !== 0;

/** A crash can lose only earlier writes, and those of the warm-up are not checked. */
const hadNothingToLose = ({ audit }: Recording, { fault, fromMs }: FaultRecord) =>
  ['kill', 'crash', 'reboot'].includes(fault.effect.kind) &&
  fault.flapMs === undefined &&
  (audit?.firstAcknowledgedMs ?? 0) > fromMs;

/** A scenario with `writes` needs a write, because other operations cannot lose data. */
export function wasIdle(recording: Recording, record: FaultRecord): boolean {
  const [{ audit }, { operations }] = [recording, record];
  if (operations === undefined) return false;
  if (hadNothingToLose(recording, record)) return true;
  // A crash tests the recovery, however soon the task is back.
  const { plannedToMs, fault } = record;
  const { first, other } =
    fault.effect.kind === 'kill' && plannedToMs !== undefined
      ? countOperations(recording, { ...record, toMs: plannedToMs })
      : operations;
  return [first, other].every((counts) =>
    audit ? counts.write === 0 : Object.values(counts).every((count) => count === 0),
  );
}

function explainOnlyShoal({ fault: { effect, affected }, tasks = [] }: FaultRecord): string {
  const { kind } = effect;
  const target = (tasks.length > 0 ? tasks : ['SERVICE.1']).map((name) => `task:${name}`).join();
  if (affected !== undefined)
    return `only Shoal's own packets were affected: name tasks that talk to each other, as in 'partition ${target}'`;
  if (kind === 'reboot')
    return `no task was running there: reboot a node that has one, or use 'kill ${target}'`;
  if (effect.kind === 'disk-slow')
    return `it acts only on Shoal's agent, not on the application: use 'disk-slow ${effect.ms}ms ${target}'`;
  const remedy =
    kind === 'clock'
      ? `no fault changes a task's clock; the closest is 'pause ${target}'`
      : `use '${kind === 'pause' || kind === 'stop' ? kind : 'kill'} ${target}'`;
  return `it acts only on Shoal's agent, not on the application: ${remedy}`;
}

/** Returns why a fault that had an effect still proves nothing, with the remedy. */
export function explainUntested(recording: Recording, record: FaultRecord): string | undefined {
  if (touchedOnlyShoal(record)) return explainOnlyShoal(record);
  if (holdsTasks(record.fault) && record.fromMs === record.toMs)
    return "the tasks were not seen down before the fault ended: raise 'for', and check that their nodes can reach a manager";
  if (record.unreachedStorage !== undefined) return record.unreachedStorage;
  if (!wasIdle(recording, record)) return undefined;
  if (hadNothingToLose(recording, record))
    return "no write had been acknowledged yet, so there was nothing to lose: add a 'wait' step before it";
  return recording.audit
    ? "no write ran during the fault: make it last longer, or raise the 'rate' of 'writes'"
    : "no operation ran during the fault: make it last longer, or add 'writes', 'load' or 'checks'";
}

export const isUntested = (recording: Recording, record: FaultRecord): boolean =>
  record.fault.affected?.count === 0 || explainUntested(recording, record) !== undefined;

/** Returns the faults that the verdict rests on. Optional ones may go unfelt, but not all of them. */
export function listCounted(recording: Recording): FaultRecord[] {
  const { faults } = recording;
  const felt = new Set(faults.filter((one) => one.isOptional && !isUntested(recording, one)));
  return felt.size === 0 ? faults : faults.filter((one) => !one.isOptional || felt.has(one));
}
