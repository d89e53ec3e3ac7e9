import type { MemberId } from '../wire/update.ts';
import type { SwimConfig } from './config.ts';

/**
 * Local health awareness (Lifeguard §IV.A): 0 is healthy. The score rises when this member misses
 * acks, is suspected, or its timers fire late. A higher score lengthens its probe timeouts, so that
 * a slow member suspects fewer others.
 */
export class Awareness {
  readonly #scoreMax: number;
  #score = 0;

  constructor(scoreMax: number) {
    this.#scoreMax = scoreMax;
  }

  get score(): number {
    return this.#score;
  }

  change(delta: number): void {
    this.#score = Math.min(this.#scoreMax, Math.max(0, this.#score + delta));
  }

  scale(timeoutMs: number): number {
    return timeoutMs * (1 + this.#score);
  }
}

/** Returns timeout of a suspicion with all expected confirmations. */
export function suspicionMsMin(
  config: Pick<SwimConfig, 'suspicionMult' | 'probeIntervalMs'>,
  membersCount: number,
): number {
  const scale = Math.max(1, Math.log10(Math.max(1, membersCount)));
  return config.suspicionMult * scale * config.probeIntervalMs;
}

/**
 * Returns timeout of a suspicion from its start (Lifeguard §IV.B). It falls logarithmically from `msMax` without
 * confirmations to `msMin` with all `expected` ones.
 */
export function suspicionMs(
  confirmations: number,
  expected: number,
  msMin: number,
  msMax: number,
): number {
  if (expected < 1) return msMin;
  const share = Math.log(confirmations + 1) / Math.log(expected + 1);
  return Math.max(msMin, Math.floor(msMax - share * (msMax - msMin)));
}

/** Each member sends a silent host this many pings before it believes the report. */
const SILENT_PINGS = 3;

/** The suspicion of one member at one incarnation. Confirmations from other members shorten its timeout. */
export class Suspicion {
  readonly #expected: number;
  readonly #msMin: number;
  readonly #msMax: number;
  /** Holds the first `#expected` + 1 reporters. */
  readonly #reporters = new Set<MemberId>();
  /** These reporters had their TCP connection refused, so the process has exited. */
  readonly #exitReporters = new Set<MemberId>();
  readonly #exitReportersMax: number;
  #startMs: number;
  /** Each step of the core reads the deadlines of all suspicions, so this is not computed there. */
  #timeoutMs: number;
  /** Upper limit of the deadline, set by `capAt`. */
  #cappedAtMs = Number.POSITIVE_INFINITY;
  readonly #lastPingTimeoutMs: number;
  #lastPingMs: number | undefined;
  /** The pings that a silent host still gets. */
  #silent: { left: number; atMs: number; readonly intervalMs: number } | undefined;

  /** @param membersCount Members that could confirm the suspicion. */
  constructor(config: SwimConfig, membersCount: number, nowMs: number) {
    const expected = config.suspicionMult - 2;
    // A small group cannot produce the expected confirmations: do not wait for them.
    this.#expected = membersCount - 1 < expected ? 0 : expected;
    this.#msMin = suspicionMsMin(config, membersCount + 1);
    this.#msMax = this.#expected === 0 ? this.#msMin : config.suspicionMaxMult * this.#msMin;
    this.#exitReportersMax = Math.min(config.exitReportersCount, Math.max(1, membersCount));
    this.#lastPingTimeoutMs = config.probeTimeoutMs;
    this.#startMs = nowMs;
    this.#timeoutMs = this.#computeTimeoutMs();
  }

  get startMs(): number {
    return this.#startMs;
  }

  get isExitReported(): boolean {
    return this.#exitReporters.size > 0;
  }

  /** Returns whether enough members reported the exit: one in a group of two. */
  get isExitConfirmed(): boolean {
    return this.#exitReporters.size >= this.#exitReportersMax;
  }

  /** Returns the reporter named when the suspicion is gossiped. */
  get reporter(): MemberId | undefined {
    return [...this.#exitReporters, ...this.#reporters][0];
  }

  /** @returns Whether the report is a new confirmation, to be gossiped. */
  confirm(reporter: MemberId, exited: boolean): boolean {
    const count = () => this.#exitReporters.size + this.#reporters.size;
    const before = count();
    if (exited && !this.isExitConfirmed) this.#exitReporters.add(reporter);
    if (this.#reporters.size <= this.#expected) this.#reporters.add(reporter);
    this.#timeoutMs = this.#computeTimeoutMs();
    return count() > before;
  }

  get isSilent(): boolean {
    return this.#silent !== undefined;
  }

  /** The host has failed a silence test: the suspicion ends after a few unanswered pings. */
  markSilent(intervalMs: number, nowMs: number): void {
    this.#silent ??= { left: SILENT_PINGS, atMs: nowMs, intervalMs };
  }

  /** Limits the deadline to `atMs`. */
  capAt(atMs: number): void {
    this.#cappedAtMs = Math.min(this.#cappedAtMs, atMs);
  }

  /** Excludes a pause of this process from the timeout. */
  postpone(byMs: number): void {
    this.#startMs += byMs;
    this.#cappedAtMs += byMs;
    if (this.#lastPingMs !== undefined) this.#lastPingMs += byMs;
    if (this.#silent !== undefined) this.#silent.atMs += byMs;
  }

  /** A last direct ping was sent; the member has `probeTimeoutMs` to refute. */
  lastPingSent(nowMs: number): void {
    this.#lastPingMs ??= nowMs;
  }

  /** Call this at the deadline. @returns True if the member gets another ping, false if it is dead. */
  takePing(nowMs: number): boolean {
    if (this.isExitConfirmed) return false;
    const silent = this.#silent;
    if (silent !== undefined) {
      silent.atMs = nowMs + silent.intervalMs;
      return silent.left-- > 0;
    }
    if (this.#lastPingMs !== undefined) return false;
    this.#lastPingMs = nowMs;
    return true;
  }

  /** Returns when to send the last ping, and after that, when to declare the member dead. */
  deadlineMs(): number {
    const deathMs = Math.min(this.#startMs + this.#timeoutMs, this.#cappedAtMs);
    if (this.isExitConfirmed) return deathMs;
    if (this.#silent !== undefined) return this.#silent.atMs;
    if (this.#lastPingMs === undefined) return deathMs - this.#lastPingTimeoutMs;
    return Math.max(deathMs, this.#lastPingMs + this.#lastPingTimeoutMs);
  }

  #computeTimeoutMs(): number {
    const confirmations = Math.max(0, this.#reporters.size - 1);
    return suspicionMs(confirmations, this.#expected, this.#msMin, this.#msMax);
  }
}
