import type { Core } from '../../../base/core.ts';
import type { FloatingMessage } from '../wire/messages.ts';
import { Candidate, type CandidateInputs, type CandidateOutbox, rankOf } from './candidate.ts';
import { Receipts } from './hearing.ts';
import { UNHEARD } from './priority.ts';
import { BEAT_MS, LIFETIME_MS } from './timers.ts';

/** A process that was stopped for this long may have lost its addresses, and another node may have them. */
const STALL_MS = LIFETIME_MS - 3000;

export type ElectionInput =
  /** The list has all addresses. The shell repeats it before each renewal, and after each change of an `addressState`. */
  | { readonly kind: 'inputs'; readonly allInputs: readonly CandidateInputs[] }
  | {
      readonly kind: 'message';
      readonly link: string;
      readonly mac: number;
      readonly message: FloatingMessage;
    }
  | {
      readonly kind: 'answer';
      readonly link: string;
      readonly mac: number;
      readonly address: string;
    }
  | { readonly kind: 'timeout' };

/** Runs one `Candidate` for each floating address. Their heartbeats are due together, and so share a frame. */
export class AddressElection implements Core<ElectionInput, CandidateOutbox> {
  /** After each step the shell makes the kernel agree with their `wanted` and `forwardTo`. */
  readonly candidates = new Map<string, Candidate>();
  readonly #self: string;
  readonly #out: CandidateOutbox = { entries: [], announcements: [], probes: [], receipts: [] };
  /** The key is the name of the link. */
  readonly #receipts = new Map<string, Receipts>();
  #beatMs = 0;
  #steppedMs = Infinity;

  constructor(self: string) {
    this.#self = self;
  }

  step(input: ElectionInput, nowMs: number): void {
    if (nowMs - this.#steppedMs > STALL_MS)
      for (const { inputs } of [...this.candidates.values()])
        this.#restart({ ...inputs, addressState: 'none' }, nowMs);
    this.#steppedMs = nowMs;
    if (input.kind === 'inputs') this.#setInputs(input.allInputs, nowMs);
    else if (input.kind === 'answer')
      this.#find(input.link, input.address)?.onAnswer(input.mac, nowMs);
    else if (input.kind === 'message' && input.message.node !== this.#self)
      this.#onMessage(input, nowMs);
    // Timers run only after the frames that have arrived, which may make them needless.
    if (input.kind === 'message' || input.kind === 'answer') return;
    const isBeatDue = nowMs >= this.#beatMs;
    if (isBeatDue) this.#beatMs = nowMs + BEAT_MS;
    for (const candidate of this.candidates.values()) {
      if (isBeatDue) candidate.onBeat(nowMs);
      candidate.onTime(nowMs);
    }
    for (const [link, receipts] of this.#receipts)
      if (receipts.takeDue(nowMs) && !this.#listOn(link).some(({ isBeating }) => isBeating))
        this.#out.receipts.push(link);
  }

  takeReady(): CandidateOutbox {
    const { entries, announcements, probes, receipts } = this.#out;
    return {
      entries: entries.splice(0),
      announcements: announcements.splice(0),
      probes: probes.splice(0),
      receipts: receipts.splice(0),
    };
  }

  nextDeadlineMs(): number | undefined {
    let deadlineMs = Infinity;
    for (const { dueMs, isBeating } of this.candidates.values())
      deadlineMs = Math.min(deadlineMs, dueMs, isBeating ? this.#beatMs : Infinity);
    for (const { dueMs } of this.#receipts.values()) deadlineMs = Math.min(deadlineMs, dueMs);
    return deadlineMs === Infinity ? undefined : deadlineMs;
  }

  #onMessage(
    { link, mac, message }: Extract<ElectionInput, { kind: 'message' }>,
    nowMs: number,
  ): void {
    const { node, entries } = message;
    for (const candidate of this.#listOn(link)) candidate.onFrame(nowMs);
    for (const entry of entries)
      this.#find(link, entry.address)?.onEntry({ node, mac }, entry, nowMs);
    const receipts = this.#receipts.getOrInsertComputed(
      link,
      () => new Receipts(this.#self, rankOf(this.#self, link)),
    );
    const held = entries.filter(({ kind }) => kind === 'hold');
    const isNew = held.some(({ priority }) => priority === UNHEARD.newcomer);
    if (held.length > 0) receipts.onHeartbeat(node, isNew, nowMs);
    else receipts.onMessage(node);
  }

  #setInputs(allInputs: readonly CandidateInputs[], nowMs: number): void {
    const addresses = new Set(allInputs.map(({ address }) => address));
    for (const address of this.candidates.keys())
      if (!addresses.has(address)) this.candidates.delete(address);
    for (const inputs of allInputs) {
      const known = this.candidates.get(inputs.address);
      const { link, mode } = known?.inputs ?? {};
      const isOtherLink = link !== inputs.link && (mode === 'routed' || (link && inputs.link));
      if (known === undefined) this.#restart(inputs, nowMs);
      else if (mode === inputs.mode && !isOtherLink) known.update(inputs, nowMs);
      else this.#restart({ ...inputs, addressState: 'none' }, nowMs);
    }
    const links = new Set(allInputs.map(({ link }) => link));
    for (const link of this.#receipts.keys()) if (!links.has(link)) this.#receipts.delete(link);
  }

  #restart(inputs: CandidateInputs, nowMs: number): void {
    const candidate = new Candidate(this.#self, inputs, this.#out, nowMs);
    candidate.update(inputs, nowMs);
    this.candidates.set(inputs.address, candidate);
  }

  #listOn(link: string): Candidate[] {
    return this.candidates
      .values()
      .filter(({ inputs }) => inputs.link === link)
      .toArray();
  }

  #find(link: string, address: string): Candidate | undefined {
    const candidate = this.candidates.get(address);
    const { inputs } = candidate ?? {};
    return inputs?.mode === 'link' && inputs.link === link ? candidate : undefined;
  }
}
