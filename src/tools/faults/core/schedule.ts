import { type Control, FAULTS_MAX, type LocalPart, type PartState } from '../wire/messages.js';
import { invalidFault } from '../wire/syntax.js';

/** A part that is not started by then is dropped: the agent that prepared it has failed. */
export const PREPARED_MS_MAX = 30_000;

interface Entry {
  readonly part: LocalPart;
  /** Infinite until the part is started. */
  fromMs: number;
  untilMs: number;
}

/** When the parts of this node are in effect, by its own monotonic clock. */
export class Schedule {
  readonly #entries = new Map<string, Entry>();

  /** @throws SwarmError SWARM_INVALID if there would be too many. */
  prepare(parts: readonly LocalPart[], nowMs: number): void {
    const added = parts.filter(({ fault }) => !this.#entries.has(fault.id));
    if (this.#live(nowMs).length + added.length > FAULTS_MAX)
      throw invalidFault(`a node has at most ${FAULTS_MAX} faults: end some with 'shoal fault rm'`);
    for (const part of added)
      this.#entries.set(part.fault.id, {
        part,
        fromMs: Infinity,
        untilMs: nowMs + PREPARED_MS_MAX,
      });
  }

  step(control: Control, nowMs: number): void {
    if (control.op === 'list') return;
    for (const entry of this.#live(nowMs)) {
      const { id, afterMs, forMs } = entry.part.fault;
      if (!control.ids.includes(id)) continue;
      if (control.op === 'end') this.#entries.delete(id);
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
      leftMs: entry.untilMs - nowMs,
    }));
  }

  /** Infinite without parts. */
  nextDeadlineMs(nowMs: number): number {
    return Math.min(
      ...this.#live(nowMs).flatMap((entry) => [entry.untilMs, phaseOf(entry, nowMs).untilMs]),
    );
  }

  #live(nowMs: number): Entry[] {
    for (const [id, { untilMs }] of this.#entries) if (untilMs <= nowMs) this.#entries.delete(id);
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
