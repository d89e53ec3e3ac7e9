import {
  type Control,
  ENDED_MAX,
  FAULTS_MAX,
  type LocalPart,
  type PartState,
} from '../wire/messages.ts';
import { invalidFault } from '../wire/syntax.ts';

/** A part that is not started by then is dropped: the agent that prepared it has failed. */
export const PREPARED_MS_MAX = 30_000;

interface Entry {
  readonly part: LocalPart;
  /** Infinite until the part is started. */
  fromMs: number;
  untilMs: number;
  count: number;
  ownCount?: number;
}

/** Tracks when this node's parts are in effect, by its own monotonic clock, and how much each has affected. */
export class Schedule {
  readonly #entries = new Map<string, Entry>();
  #ended: readonly PartState[] = [];

  /** The most recently ended parts, oldest first. */
  get ended(): readonly PartState[] {
    return this.#ended;
  }

  /** Takes over the ended parts of an earlier injector. */
  inherit(ended: readonly PartState[]): void {
    const own = new Set([...this.#entries.keys(), ...this.#ended.map(({ fault }) => fault.id)]);
    const older = ended.filter(({ fault }) => !own.has(fault.id));
    this.#ended = [...older, ...this.#ended].slice(-ENDED_MAX);
  }

  /** Adds to the packets or tasks that a fault has affected. The data process reports its last drops after the end. */
  count(faultId: string, amount: number, isOwn = false): void {
    const entry = this.#entries.get(faultId);
    if (entry !== undefined && isOwn) entry.ownCount = (entry.ownCount ?? 0) + amount;
    if (entry !== undefined) entry.count += amount;
    else if (!isOwn)
      this.#ended = this.#ended.map((part) =>
        part.fault.id === faultId ? { ...part, count: (part.count ?? 0) + amount } : part,
      );
  }

  /** @throws SwarmError SWARM_INVALID if there would be too many. */
  prepare(parts: readonly LocalPart[], nowMs: number): void {
    const added = parts.filter(({ fault }) => !this.#entries.has(fault.id));
    if (this.#live(nowMs).length + added.length > FAULTS_MAX)
      throw invalidFault(
        `a node can have at most ${FAULTS_MAX} faults: end some with 'shoal fault rm'`,
      );
    for (const part of added)
      this.#entries.set(part.fault.id, {
        part,
        count: 0,
        fromMs: Infinity,
        untilMs: nowMs + PREPARED_MS_MAX,
      });
  }

  step(control: Control, nowMs: number): void {
    if (control.op === 'list') return;
    for (const entry of this.#live(nowMs)) {
      const { id, afterMs, forMs } = entry.part.fault;
      if (!control.ids.includes(id)) continue;
      if (control.op === 'end') this.#end(entry);
      else if (entry.fromMs === Infinity) {
        entry.fromMs = nowMs + afterMs;
        entry.untilMs = entry.fromMs + forMs;
      }
    }
  }

  parts(nowMs: number): readonly (LocalPart & PartState)[] {
    return this.#live(nowMs).map((entry) => ({
      ...entry.part,
      state: phaseOf(entry, nowMs).state,
      count: entry.count,
      ...(entry.ownCount && { ownCount: entry.ownCount }),
      leftMs: entry.untilMs - nowMs,
    }));
  }

  /** Infinite without parts. */
  nextDeadlineMs(nowMs: number): number {
    return Math.min(
      ...this.#live(nowMs).flatMap((entry) => [entry.untilMs, phaseOf(entry, nowMs).untilMs]),
    );
  }

  #end({ part: { targets: _, ...part }, fromMs, count, ownCount }: Entry): void {
    this.#entries.delete(part.fault.id);
    if (fromMs === Infinity) return;
    const state: PartState = {
      ...part,
      state: 'waiting',
      leftMs: 0,
      count,
      ...(ownCount && { ownCount }),
      hasEnded: true,
    };
    this.#ended = [...this.#ended, state].slice(-ENDED_MAX);
  }

  #live(nowMs: number): Entry[] {
    for (const entry of this.#entries.values()) if (entry.untilMs <= nowMs) this.#end(entry);
    return [...this.#entries.values()];
  }
}

function phaseOf(
  { part, fromMs }: Entry,
  nowMs: number,
): { state: PartState['state']; untilMs: number } {
  if (nowMs < fromMs)
    return { state: fromMs === Infinity ? 'prepared' : 'waiting', untilMs: fromMs };
  const lengthMs = part.fault.flapMs ?? part.fault.forMs;
  const phase = Math.floor((nowMs - fromMs) / lengthMs);
  return {
    state: phase % 2 === 0 ? 'active' : 'waiting',
    untilMs: fromMs + (phase + 1) * lengthMs,
  };
}
