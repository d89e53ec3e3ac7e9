/** Follows the replicas that were running when the steps started, through the tasks that replace them. */
import { groupBy } from '../../base/collections.ts';
import type { MemberRecord } from './recording.ts';

/** A replacement must run this long to count as back. A program that crashes on bad data usually starts first. */
export const STABLE_MS = { replaced: 5_000, crashed: 10_000, max: 30_000 };
/** A member that has crashed this many times in a row is in a crash loop. */
const LOOP_CRASHES = 3;
export const SIGKILL_EXIT_CODE = 137;

export interface SeenTask {
  readonly id: string;
  /** The name of its member. */
  readonly name: string;
  readonly service: string;
  readonly nodeId: string;
  readonly isRunning: boolean;
  /** `exited`: by itself, or by a signal. `stopped`: on the swarm's order. `interrupted`: with its engine or its host. */
  readonly ending?: 'exited' | 'unhealthy' | 'interrupted' | 'stopped' | undefined;
  readonly exitCode?: number | undefined;
  readonly error?: string | undefined;
  /** When it reached this state, by the clock of its node. */
  readonly changedMs: number;
}

export interface SeenService {
  readonly name: string;
  /** Absent for a global service. */
  readonly replicas?: number | undefined;
  readonly restart: string;
}

export interface Sighting {
  readonly tasks: readonly SeenTask[];
  readonly services: readonly SeenService[];
}

export interface EndedTask extends SeenTask {
  readonly startMs: number;
  readonly endMs: number;
  /** When the end was noticed. */
  readonly seenMs: number;
}

interface Member {
  readonly record: MemberRecord;
  readonly service: string;
  /** When its current task started. Absent while it has none, and `-Infinity` for its first one. */
  upSinceMs: number | undefined;
  last?: EndedTask;
  /** Crashes since it was last stable. */
  crashes: number;
  stableAfterMs: number;
}

const clamp = (value: number, min: number, max: number) => Math.min(max, Math.max(min, value));

const hasCompleted = (task: SeenTask | undefined) =>
  task?.ending === 'exited' && task.exitCode === 0;

export function describeExit({ exitCode, error }: Pick<SeenTask, 'exitCode' | 'error'>): string {
  return exitCode === undefined ? (error ?? 'stopped') : `exit code ${exitCode}`;
}

export class MemberLedger {
  /** The tasks that have ended since the start, in the order in which that was noticed. */
  readonly ended: EndedTask[] = [];
  readonly #members: readonly Member[];
  readonly #running = new Map<string, SeenTask & { readonly startMs: number }>();
  /** By task id. A task that a fault holds down is shown as stopped, and later runs again. */
  readonly #endings = new Map<string, SeenTask['ending']>();
  readonly #isTested: (name: string) => boolean;
  #sighting: Sighting;

  /**
   * @param first The state at time 0.
   * @param isTested Whether the scenario tests this member's service, whose work is then never done.
   */
  constructor(first: Sighting, isTested: (name: string) => boolean = () => false) {
    this.#isTested = isTested;
    this.#sighting = first;
    for (const task of first.tasks)
      if (task.ending) this.#endings.set(task.id, task.ending);
      else if (task.isRunning) this.#running.set(task.id, { ...task, startMs: -Infinity });
    const byName = groupBy([...this.#running.values()], ({ name }) => name);
    this.#members = Array.from(byName, ([name, [{ service }]]) => ({
      record: { name, downtime: [] },
      service,
      upSinceMs: -Infinity,
      crashes: 0,
      stableAfterMs: 0,
    }));
  }

  /** These change with each observation. Downtime that has not ended lasts until `Infinity`. */
  get records(): MemberRecord[] {
    return this.#members.map(({ record }) => record);
  }

  observe(sighting: Sighting, nowMs: number): void {
    this.#sighting = sighting;
    const listed = new Set(sighting.tasks.map(({ id }) => id));
    const removed = this.#running
      .values()
      .filter(({ id }) => !listed.has(id))
      .map((task): SeenTask => ({ ...task, ending: 'stopped', changedMs: nowMs }))
      .toArray();
    // At the same time, an end comes before a start.
    const byTime = (a: SeenTask, b: SeenTask) =>
      a.changedMs - b.changedMs || Number(!a.ending) - Number(!b.ending);
    const changed = [...sighting.tasks, ...removed]
      .filter(({ id, ending }) => !ending || this.#endings.get(id) !== ending)
      .map((task) => ({ ...task, changedMs: clamp(task.changedMs, 0, nowMs) }));
    for (const task of changed.sort(byTime))
      if (task.ending) this.#end(task, nowMs);
      else if (task.isRunning && !this.#running.has(task.id)) this.#start(task);
    for (const member of this.#members) if (this.#isStable(member, nowMs)) member.crashes = 0;
  }

  #start(task: SeenTask): void {
    const member = this.#find(task.name);
    const open = member?.upSinceMs === undefined ? member?.record.downtime.pop() : undefined;
    const startMs = Math.max(task.changedMs, open?.fromMs ?? 0);
    this.#running.set(task.id, { ...task, startMs });
    this.#endings.delete(task.id);
    if (open) member?.record.downtime.push({ fromMs: open.fromMs, toMs: startMs });
    if (member) member.upSinceMs = startMs;
  }

  #end(task: SeenTask, seenMs: number): void {
    const running = this.#running.get(task.id);
    this.#running.delete(task.id);
    this.#endings.set(task.id, task.ending);
    if (running === undefined && task.ending === 'stopped') return;
    const { startMs = task.changedMs } = running ?? {};
    const ended = { ...task, startMs, endMs: Math.max(startMs, task.changedMs), seenMs };
    this.ended.push(ended);
    const member = this.#find(task.name);
    if (!member || this.#running.values().some(({ name }) => name === task.name)) return;
    if (member.upSinceMs !== undefined)
      member.record.downtime.push({
        fromMs: Math.max(ended.endMs, member.upSinceMs),
        toMs: Infinity,
      });
    member.upSinceMs = undefined;
    member.last = ended;
    const livedMs = ended.endMs - startMs;
    // One SIGKILL is usually a fault's. An early second one may be the kernel's, for lack of memory.
    const isKilled = task.exitCode === SIGKILL_EXIT_CODE && livedMs > STABLE_MS.replaced;
    if (task.ending === 'stopped' || hasCompleted(task)) member.stableAfterMs = 0;
    else if (task.ending !== 'exited' || isKilled) member.stableAfterMs = STABLE_MS.replaced;
    else {
      member.crashes++;
      const outliveMs = livedMs < STABLE_MS.max ? 2 * livedMs : 0;
      member.stableAfterMs = clamp(outliveMs, STABLE_MS.crashed, STABLE_MS.max);
    }
  }

  #find(name: string): Member | undefined {
    return this.#members.find(({ record }) => record.name === name);
  }

  #serviceOf({ service }: Member): SeenService | undefined {
    return this.#sighting.services.find(({ name }) => name === service);
  }

  #isStable({ upSinceMs = Infinity, stableAfterMs }: Member, nowMs: number): boolean {
    return nowMs - upSinceMs >= stableAfterMs;
  }

  /** Whether a member without a task is no longer expected: it was scaled away or removed, or its work is done. */
  #isRetired(member: Member): boolean {
    if (member.upSinceMs !== undefined) return false;
    const service = this.#serviceOf(member);
    if (service === undefined) return true;
    const peers = this.#members.filter((one) => one.service === member.service);
    if (hasCompleted(member.last) && !this.#isTested(member.record.name))
      return service.restart === 'any' || peers.every(({ last }) => hasCompleted(last));
    const own = this.#sighting.tasks.filter((task) => task.service === service.name);
    if (own.some(({ name, ending }) => name === member.record.name && !ending)) return false;
    return service.replicas === undefined
      ? member.last?.ending === 'stopped'
      : own.filter(({ isRunning }) => isRunning).length >= service.replicas;
  }

  /** Whether this task was one of a service whose replicas have all exited with code 0, and are not restarted. */
  isOneOff({ name, id }: EndedTask): boolean {
    const member = this.#find(name);
    if (member?.last?.id !== id || !hasCompleted(member.last)) return false;
    return this.#serviceOf(member)?.restart !== 'any' && this.#isRetired(member);
  }

  /** Lists the members that are expected, but have no task or one that may still crash. */
  listAbsent(nowMs: number): Absence[] {
    return this.#members
      .filter((member) => !this.#isStable(member, nowMs) && !this.#isRetired(member))
      .map((member) => {
        const { record, service, upSinceMs, last, crashes } = member;
        const restart = this.#serviceOf(member)?.restart;
        const isRunning = upSinceMs !== undefined;
        const isFinal =
          !isRunning &&
          last?.ending !== 'stopped' &&
          (restart === 'none' || (restart !== 'any' && hasCompleted(last)));
        const exit = describeExit(last ?? {});
        let reason = isRunning ? `has just restarted (${exit})` : `is not running (${exit})`;
        if (crashes > 1) reason = `keeps crashing (${exit})`;
        if (isFinal) reason = `is not restarted (${exit})`;
        const isLooping = crashes >= LOOP_CRASHES;
        return { name: record.name, service, reason, isRunning, isFinal, isLooping, crashes, last };
      });
  }

  /**
   * Ends the downtime with the run, and marks the members that are missing.
   *
   * @param hasWaited Whether they had the time to return, unlike in a run that stopped early.
   */
  close(nowMs: number, hasWaited: boolean): void {
    const absent = this.listAbsent(nowMs);
    for (const { record } of this.#members) {
      const open = record.downtime.at(-1);
      if (open?.toMs === Infinity) record.downtime.splice(-1, 1, { ...open, toMs: nowMs });
      const one = absent.find(({ name }) => name === record.name);
      if (one && (one.isFinal || one.crashes > 1 || (hasWaited && !one.isRunning)))
        record.missing = one.reason;
    }
  }
}

export interface Absence {
  readonly name: string;
  readonly service: string;
  /** Completes a sentence that starts with the name. */
  readonly reason: string;
  readonly isRunning: boolean;
  /** Its restart policy leaves it down. */
  readonly isFinal: boolean;
  readonly isLooping: boolean;
  readonly crashes: number;
  readonly last?: EndedTask | undefined;
}
