import type { MemberId } from '../wire/update.ts';
import type { SwimConfig } from './config.ts';
import type { KnownMember } from './member-table.ts';

/** With 5 % loss in each direction, all these connections to a running host fail once in a million tests. */
const ROUNDS = 6;
/** The last round waits this many intervals for its answers. */
const LAST_WAIT_INTERVALS = 2;
/** Witnesses are asked in these rounds, which leaves time for their `nack`. */
const WITNESS_ROUNDS: readonly number[] = [0, 2];
/** This bounds the open connections, of which each test has `ROUNDS`. */
const TESTS_MAX = 8;

interface Test {
  readonly member: KnownMember;
  readonly seq: number;
  readonly intervalMs: number;
  rounds: number;
  timeouts: number;
  /** `roundAtMs` is infinite after the last round. */
  roundAtMs: number;
  hasWitness: boolean;
}

/** One round: a ping and a TCP connection to the member, both with the number `seq`. */
export interface SilenceRound {
  readonly member: KnownMember;
  readonly seq: number;
  readonly timeoutMs: number;
  /** Other members must be asked to ping it too. */
  readonly asksWitnesses: boolean;
}

/**
 * Tells a lost host from a slow process (ADR 52). The kernel completes TCP handshakes for a process that is paused or
 * starved, and refuses them for one that has exited. A host is therefore *silent* only if several pings and connections
 * in a row get no answer of any kind, and another member, which this one still reaches, gets none either.
 */
export class SilenceTests {
  readonly #config: SwimConfig;
  readonly #bySeq = new Map<number, Test>();

  constructor(config: SwimConfig) {
    this.#config = config;
  }

  /** The first round follows after one interval, in which most lost packets are made up for. */
  start(member: KnownMember, seq: number, nowMs: number): void {
    if (this.#bySeq.size >= TESTS_MAX || this.#of(member.update.member) !== undefined) return;
    const intervalMs = Math.max(this.#config.silenceIntervalMs, member.reachability.roundTripMs);
    const roundAtMs = nowMs + intervalMs;
    const test = { member, seq, intervalMs, rounds: 0, timeouts: 0, roundAtMs, hasWitness: false };
    this.#bySeq.set(seq, test);
  }

  /** The member or its host has answered, or the member is no longer active. */
  cancel(member: MemberId): void {
    const test = this.#of(member);
    if (test !== undefined) this.#bySeq.delete(test.seq);
  }

  /** The member or its host has answered a round. */
  onAnswer(seq: number): void {
    this.#bySeq.delete(seq);
  }

  onNack(seq: number): void {
    const test = this.#bySeq.get(seq);
    if (test !== undefined) test.hasWitness = true;
  }

  /**
   * @param needsWitness This is false in a group of two.
   * @returns The member, if this was the last connection and its host is silent.
   */
  onConnectTimeout(seq: number, needsWitness: boolean): MemberId | undefined {
    const test = this.#bySeq.get(seq);
    if (test === undefined || ++test.timeouts < ROUNDS) return undefined;
    this.#bySeq.delete(seq);
    return test.hasWitness || !needsWitness ? test.member.update.member : undefined;
  }

  /** Each round is timed from the one before, so a pause of this process does not shorten a test. */
  takeDue(nowMs: number): SilenceRound[] {
    const due: SilenceRound[] = [];
    for (const test of this.#bySeq.values()) {
      if (nowMs < test.roundAtMs) continue;
      const { member, seq, intervalMs } = test;
      const asksWitnesses = WITNESS_ROUNDS.includes(test.rounds);
      const roundsLeft = ROUNDS - ++test.rounds;
      test.roundAtMs = roundsLeft > 0 ? nowMs + intervalMs : Number.POSITIVE_INFINITY;
      const timeoutMs = (roundsLeft + LAST_WAIT_INTERVALS) * intervalMs;
      due.push({ member, seq, timeoutMs, asksWitnesses });
    }
    return due;
  }

  nextDeadlineMs(): number {
    let deadlineMs = Number.POSITIVE_INFINITY;
    for (const { roundAtMs } of this.#bySeq.values()) deadlineMs = Math.min(deadlineMs, roundAtMs);
    return deadlineMs;
  }

  #of(member: MemberId): Test | undefined {
    for (const test of this.#bySeq.values()) if (test.member.update.member === member) return test;
    return undefined;
  }
}
