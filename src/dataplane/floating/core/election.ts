import type { Core } from '../../../base/core.js';
import type { Message } from '../wire/messages.js';
import { BEAT_MS, Candidate, LIFETIME_MS, type Outbox, type Situation } from './candidate.js';

/** A process that was stopped for this long may have lost its addresses, and another node may have them. */
const STALL_MS = LIFETIME_MS - 3000;

export type ElectionInput =
  /** The list has all addresses. The shell repeats it before each renewal, and after each change of a `place`. */
  | { readonly kind: 'situations'; readonly situations: readonly Situation[] }
  | {
      readonly kind: 'message';
      readonly link: string;
      readonly mac: number;
      readonly message: Message;
    }
  | {
      readonly kind: 'answer';
      readonly link: string;
      readonly mac: number;
      readonly address: string;
    }
  | { readonly kind: 'timeout' };

/** Runs one `Candidate` for each floating address. Their heartbeats are due together, and so share a frame. */
export class Election implements Core<ElectionInput, Outbox> {
  /** After each step the shell makes the kernel agree with their `wanted` and `forwardTo`. */
  readonly candidates = new Map<string, Candidate>();
  readonly #self: string;
  readonly #out: Outbox = { entries: [], announcements: [], probes: [] };
  #beatMs = 0;
  #steppedMs = Infinity;

  constructor(self: string) {
    this.#self = self;
  }

  step(input: ElectionInput, nowMs: number): void {
    if (nowMs - this.#steppedMs > STALL_MS)
      for (const { situation } of [...this.candidates.values()])
        this.#restart({ ...situation, place: 'none' }, nowMs);
    this.#steppedMs = nowMs;
    if (input.kind === 'situations') this.#setSituations(input.situations, nowMs);
    else if (input.kind === 'answer')
      this.#find(input.link, input.address)?.onAnswer(input.mac, nowMs);
    else if (input.kind === 'message' && input.message.node !== this.#self) {
      const peer = { node: input.message.node, mac: input.mac };
      for (const entry of input.message.entries)
        this.#find(input.link, entry.address)?.onEntry(peer, entry, nowMs);
    }
    // Timers run only after the frames that have arrived, which may make them needless.
    if (input.kind === 'message' || input.kind === 'answer') return;
    const isBeatDue = nowMs >= this.#beatMs;
    if (isBeatDue) this.#beatMs = nowMs + BEAT_MS;
    for (const candidate of this.candidates.values()) {
      if (isBeatDue) candidate.beat();
      candidate.onTime(nowMs);
    }
  }

  takeReady(): Outbox {
    const { entries, announcements, probes } = this.#out;
    return {
      entries: entries.splice(0),
      announcements: announcements.splice(0),
      probes: probes.splice(0),
    };
  }

  nextDeadlineMs(): number | undefined {
    let deadlineMs = Infinity;
    for (const { dueMs, isBeating } of this.candidates.values())
      deadlineMs = Math.min(deadlineMs, dueMs, isBeating ? this.#beatMs : Infinity);
    return deadlineMs === Infinity ? undefined : deadlineMs;
  }

  #setSituations(situations: readonly Situation[], nowMs: number): void {
    const addresses = new Set(situations.map(({ address }) => address));
    for (const address of this.candidates.keys())
      if (!addresses.has(address)) this.candidates.delete(address);
    for (const situation of situations) {
      const known = this.candidates.get(situation.address);
      const { link, mode } = known?.situation ?? {};
      if (known === undefined) this.#restart(situation, nowMs);
      else if (link === situation.link && mode === situation.mode) known.update(situation, nowMs);
      else this.#restart({ ...situation, place: 'none' }, nowMs);
    }
  }

  #restart(situation: Situation, nowMs: number): void {
    const candidate = new Candidate(this.#self, situation, this.#out, nowMs);
    candidate.update(situation, nowMs);
    this.candidates.set(situation.address, candidate);
  }

  #find(link: string, address: string): Candidate | undefined {
    const candidate = this.candidates.get(address);
    const { situation } = candidate ?? {};
    return situation?.mode === 'link' && situation.link === link ? candidate : undefined;
  }
}
