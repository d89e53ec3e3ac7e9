import type { Core } from '../../base/core.js';
import type { Endpoint } from '../wire/endpoint.js';
import type { MemberState } from '../wire/update.js';
import type { Change } from './membership.js';
import type { Connect } from './outbox.js';
import type { ConnectResult } from './probe.js';

/** SWIM's state, or `restarting`: the process has exited, its host is up, and its grace period has not ended. */
export type MemberStatus = MemberState | 'restarting';

/** A host is gone after this many unanswered probes in a row. */
const FAILURES_MAX = 4;
/** This many probes run at once; with more hosts, each is probed less often. */
const PROBES_MAX = 128;
/** SWIM gets this long to find an expected member before its host is probed. */
const DISCOVERY_MS = 3_000;
/** One that is added later is joining and may be slow to start. All members would probe it until then. */
const JOINING_MS = 60_000;

/**
 * In a larger group, a suspect is probed only after an exit report or its death. If its process is paused, the probes of
 * all members would fill its backlog (128 before Linux 5.4), and its host would then seem silent.
 */
const SMALL_GROUP_MAX = 24;

const REPORTED = { hasExited: true, isReported: true };

export interface ExpectedMember {
  readonly endpoint: Endpoint;
  /** A restart may take this long. */
  readonly graceMs: number;
}

export type RestartsInput =
  | { readonly kind: 'timeout' }
  /** Names all other members that may restart. */
  | { readonly kind: 'expected'; readonly members: ReadonlyMap<string, ExpectedMember> }
  | { readonly kind: 'changes'; readonly changes: readonly Change[] }
  /**
   * TCP does not reach the hosts of these members. An exit that one of them announces is trusted for the grace period.
   */
  | { readonly kind: 'indirect'; readonly members: ReadonlySet<string> }
  /** Result of the `Connect` with this id. */
  | { readonly kind: 'connect'; readonly id: number; readonly result: ConnectResult };

export interface RestartsReady {
  /** It is the same object until its contents change. */
  readonly restarting: ReadonlySet<string>;
  readonly connects: readonly Connect[];
  /** The data path, which outlives the process, must probe these indirect members. An answer counts as `refused`. */
  readonly pings: readonly Ping[];
}

type Ping = Omit<Connect, 'endpoint'> & { readonly member: string };

/** A member that SWIM does not list as alive. */
interface Absent {
  endpoint: Endpoint;
  /** Start of the grace period. */
  sinceMs: number;
  hasExited: boolean;
  /** The exit is known without a probe of this member. */
  isReported: boolean;
  isSuspect: boolean;
  failures: number;
  /** This is infinite while a probe is in progress. */
  probeAtMs: number;
}

/**
 * Tells a restarting process from a lost host. Only a running kernel refuses a TCP connection, so a member is
 * restarting from its exit until its host stops answering such probes, or its grace period ends.
 *
 * Each member decides for itself. SWIM's states are not affected, so this also works for members of versions
 * that know nothing of restarts.
 */
export class Restarts implements Core<RestartsInput, RestartsReady> {
  readonly #probeMs: number;
  /** Members that SWIM lists. */
  readonly #listed = new Set<string>();
  readonly #absent = new Map<string, Absent>();
  readonly #probes = new Map<number, { readonly absent: Absent; readonly sentMs: number }>();
  #expected: ReadonlyMap<string, ExpectedMember> = new Map();
  #restarting: ReadonlySet<string> = new Set();
  #indirect: ReadonlySet<string> = new Set();
  #connects: Connect[] = [];
  #pings: Ping[] = [];
  #probeCount = 0;
  #deadlineMs = Number.POSITIVE_INFINITY;

  /** @param probeMs Timeout and interval of the probes of one host. */
  constructor(probeMs: number) {
    this.#probeMs = probeMs;
  }

  step(input: RestartsInput, nowMs: number): void {
    if (input.kind === 'expected') this.#onExpected(input.members, nowMs);
    else if (input.kind === 'indirect') this.#indirect = input.members;
    else if (input.kind === 'connect') this.#onConnect(input.id, input.result);
    else if (input.kind === 'changes')
      for (const change of input.changes) this.#onChange(change, nowMs);
    this.#evaluate(nowMs);
  }

  takeReady(): RestartsReady {
    const ready = { restarting: this.#restarting, connects: this.#connects, pings: this.#pings };
    this.#connects = [];
    this.#pings = [];
    return ready;
  }

  nextDeadlineMs(): number | undefined {
    return Number.isFinite(this.#deadlineMs) ? this.#deadlineMs : undefined;
  }

  /** SWIM never lists a member that exited before all running members started. */
  #onExpected(members: ReadonlyMap<string, ExpectedMember>, nowMs: number): void {
    const probeAtMs = nowMs + (this.#expected.size === 0 ? DISCOVERY_MS : JOINING_MS);
    this.#expected = members;
    for (const id of this.#absent.keys())
      if (!members.has(id) && !this.#listed.has(id)) this.#absent.delete(id);
    for (const [id, { endpoint }] of members)
      if (!this.#listed.has(id) && !this.#absent.has(id))
        this.#absent.set(id, { ...absentAt(endpoint, nowMs), probeAtMs });
  }

  #onChange({ update, from, forgotten }: Change, nowMs: number): void {
    const { member: id, state, endpoint, ageSeconds = 0 } = update;
    if (forgotten) this.#listed.delete(id);
    else this.#listed.add(id);
    if (forgotten || state === 'alive' || state === 'left') {
      this.#absent.delete(id);
      return;
    }
    const absent = (from === 'suspect' && this.#absent.get(id)) || absentAt(endpoint, nowMs);
    this.#absent.set(id, absent);
    absent.endpoint = endpoint;
    absent.isSuspect = state === 'suspect';
    if (update.exited === true) Object.assign(absent, REPORTED);
    if (from !== undefined || state !== 'dead') return;
    // It died before this member started, for an unknown reason: a restart until probes show otherwise.
    absent.sinceMs -= ageSeconds * 1000;
    Object.assign(absent, REPORTED);
  }

  #onConnect(id: number, result: ConnectResult): void {
    const probe = this.#probes.get(id);
    if (probe === undefined) return;
    this.#probes.delete(id);
    const { absent, sentMs } = probe;
    absent.probeAtMs = sentMs + this.#probeMs;
    absent.hasExited ||= result === 'refused';
    // After an exit, an accepted connection is the next process starting; before, it is a stalled one.
    absent.failures = absent.hasExited && result !== 'timeout' ? 0 : absent.failures + 1;
  }

  #evaluate(nowMs: number): void {
    const restarting = new Set<string>();
    const due: [string, Absent][] = [];
    this.#deadlineMs = Number.POSITIVE_INFINITY;
    for (const [id, absent] of this.#absent) {
      const endMs = absent.sinceMs + (this.#expected.get(id)?.graceMs ?? 0);
      if (nowMs >= endMs || absent.failures >= FAILURES_MAX) continue;
      if (absent.hasExited) restarting.add(id);
      else if (absent.isSuspect && this.#listed.size > SMALL_GROUP_MAX) continue;
      const isDue = absent.probeAtMs <= nowMs;
      if (isDue && !(absent.isReported && this.#indirect.has(id))) due.push([id, absent]);
      this.#deadlineMs = Math.min(this.#deadlineMs, endMs, isDue ? endMs : absent.probeAtMs);
    }
    due.sort(([, a], [, b]) => a.probeAtMs - b.probeAtMs);
    for (const one of due.slice(0, PROBES_MAX - this.#probes.size)) this.#probe(...one, nowMs);
    const before = this.#restarting;
    if (restarting.size !== before.size || [...restarting].some((id) => !before.has(id)))
      this.#restarting = restarting;
  }

  #probe(member: string, absent: Absent, nowMs: number): void {
    const id = ++this.#probeCount;
    absent.probeAtMs = Number.POSITIVE_INFINITY;
    this.#probes.set(id, { absent, sentMs: nowMs });
    const timeoutMs = this.#probeMs;
    if (this.#indirect.has(member)) this.#pings.push({ id, member, timeoutMs });
    else this.#connects.push({ id, endpoint: absent.endpoint, timeoutMs });
  }
}

function absentAt(endpoint: Endpoint, nowMs: number): Absent {
  return {
    endpoint,
    sinceMs: nowMs,
    hasExited: false,
    isReported: false,
    isSuspect: false,
    failures: 0,
    probeAtMs: nowMs,
  };
}
