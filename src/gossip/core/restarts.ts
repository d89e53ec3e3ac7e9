import type { Core } from '../../base/core.ts';
import type { MemberEndpoint } from '../wire/endpoint.ts';
import type { MemberState } from '../wire/update.ts';
import type { MembershipChange } from './membership.ts';
import type { Connect } from './outbox.ts';
import type { ConnectResult } from './probe.ts';

/**
 * SWIM's state, or `restarting`: the process has exited and its host is up, or it is dead to SWIM and its data path
 * answers; and its grace period has not ended.
 */
export type MemberStatus = MemberState | 'restarting';

/** A host is gone after this many unanswered probes in a row. */
const FAILURES_MAX = 4;
/** The limit for a multihomed member outlasts a change of its uplink. */
const MULTIHOMED_FAILURES_MAX = 10;
/** This many probes run at once; with more hosts, each is probed less often. */
const PROBES_MAX = 128;
/** SWIM gets this long to find an expected member before its host is probed. */
const DISCOVERY_MS = 3_000;
/** One that is added later is joining and may be slow to start. All members would probe it until then. */
const JOINING_MS = 60_000;

/**
 * In a larger group, a suspect is probed only after an exit report or its death. If its process is paused, the probes of
 * all members would fill its backlog (128 before Linux 5.4), and its host would then seem silent. The few members that
 * monitor it do probe it.
 */
const SMALL_GROUP_MAX = 24;

/** The host of a kept member that has fallen silent is probed this many times less often. */
const SILENT_PACE = 10;
/** The time for a member that is no longer kept to rejoin. */
const REJOIN_MS = 10_000;
/** A process that is starting does not leave this many connections unanswered. */
const ACCEPTED_MAX = 32;

const REPORTED = { hasExited: true, isReported: true };

export interface ExpectedMember {
  readonly endpoint: MemberEndpoint;
  /** A restart may take this long. */
  readonly graceMs: number;
  /** This member decides whether that one is down, so it must know early, and for long, whether its host is up. */
  readonly isMonitored?: boolean;
  /** Its restart outlasts the grace period, for as long as its host responds and is known not to have rebooted. */
  readonly isKept?: boolean;
}

export type RestartsInput =
  | { readonly kind: 'timeout' }
  /** Names all other members that may restart. */
  | { readonly kind: 'expected'; readonly members: ReadonlyMap<string, ExpectedMember> }
  | { readonly kind: 'changes'; readonly changes: readonly MembershipChange[] }
  /**
   * TCP does not reach the hosts of these members. An exit that one of them announces is trusted for the grace period.
   */
  | { readonly kind: 'indirect'; readonly members: ReadonlySet<string> }
  /** The paths to these members can move to another uplink, so only the data path reaches them reliably. */
  | { readonly kind: 'multihomed'; readonly members: ReadonlySet<string> }
  /** Result of the `Connect` with this id. */
  | { readonly kind: 'connect'; readonly id: number; readonly result: ConnectResult };

export interface RestartsReady {
  /** The set is the same object until its contents change. */
  readonly restarting: ReadonlySet<string>;
  /** The process of these members is frozen or starved, and their grace period has not ended. Its identity is kept too. */
  readonly stalled: ReadonlySet<string>;
  readonly connects: readonly Connect[];
  /** The data path, which outlives the process, must probe these members. An answer counts as `refused`. */
  readonly pings: readonly Ping[];
}

type Ping = Omit<Connect, 'endpoint'> & { readonly member: string };

/** A member that SWIM does not list as alive. */
class Absent {
  endpoint: MemberEndpoint;
  /** Start of the grace period. */
  sinceMs: number;
  hasExited = false;
  /** The exit is known without a probe of this member. */
  isReported = false;
  isSuspect = false;
  /** The host has accepted a connection before any exit: only it answers, or the data path too. */
  stall: 'host' | 'data' | undefined;
  /** The next probe of a stalled member goes to its data path. */
  isPingNext = false;
  /** A probe has shown that the host is up. */
  hasResponded = false;
  /** The host has not rebooted: it has not been silent since the process was alive, or since its data path answered. */
  isSameBoot = false;
  /** Consecutive probes that only the kernel has accepted. */
  accepted = 0;
  failures = 0;
  /** `probeAtMs` is infinite while a probe is in progress. */
  probeAtMs: number;

  constructor(endpoint: MemberEndpoint, nowMs: number, probeAtMs = nowMs) {
    this.endpoint = endpoint;
    this.sinceMs = nowMs;
    this.probeAtMs = probeAtMs;
  }
}

interface Probe {
  readonly member: string;
  readonly absent: Absent;
  readonly sentMs: number;
  readonly isPing: boolean;
}

/**
 * Tells a restarting process from a lost host. Only a running kernel refuses a TCP connection, so a member is
 * restarting from its exit until its host stops answering such probes, or its grace period ends.
 *
 * The kernel accepts connections for a process that is frozen or starved. Such a member is *stalled*, with the same grace
 * period. It also counts as restarting while its data path answers, which still serves its endpoints.
 *
 * Each member decides for itself. SWIM's states are not affected, so this also works for members of versions
 * that know nothing of restarts.
 */
export class Restarts implements Core<RestartsInput, RestartsReady> {
  readonly #probeMs: number;
  readonly #listed = new Set<string>();
  readonly #absent = new Map<string, Absent>();
  readonly #probes = new Map<number, Probe>();
  #expected: ReadonlyMap<string, ExpectedMember> = new Map();
  #restarting: ReadonlySet<string> = new Set();
  #stalled: ReadonlySet<string> = new Set();
  #indirect: ReadonlySet<string> = new Set();
  #multihomed: ReadonlySet<string> = new Set();
  readonly #connects: Connect[] = [];
  readonly #pings: Ping[] = [];
  #probeCount = 0;
  #deadlineMs = Number.POSITIVE_INFINITY;

  /** @param probeMs Timeout and interval of the probes of one host. */
  constructor(probeMs: number) {
    this.#probeMs = probeMs;
  }

  step(input: RestartsInput, nowMs: number): void {
    if (input.kind === 'expected') this.#onExpected(input.members, nowMs);
    else if (input.kind === 'indirect') this.#indirect = input.members;
    else if (input.kind === 'multihomed') this.#multihomed = input.members;
    else if (input.kind === 'connect') this.#onConnect(input.id, input.result);
    else if (input.kind === 'changes')
      for (const change of input.changes) this.#onChange(change, nowMs);
    this.#evaluate(nowMs);
  }

  takeReady(): RestartsReady {
    return {
      restarting: this.#restarting,
      stalled: this.#stalled,
      connects: this.#connects.splice(0),
      pings: this.#pings.splice(0),
    };
  }

  nextDeadlineMs(): number | undefined {
    return Number.isFinite(this.#deadlineMs) ? this.#deadlineMs : undefined;
  }

  /** SWIM never lists a member that exited before all running members started. */
  #onExpected(members: ReadonlyMap<string, ExpectedMember>, nowMs: number): void {
    const probeAtMs = nowMs + (this.#expected.size === 0 ? DISCOVERY_MS : JOINING_MS);
    // A kept member opens its session before SWIM hears from it, and must not appear dead in between.
    for (const [id, absent] of this.#absent) {
      const member = members.get(id);
      if (member && !member.isKept && this.#expected.get(id)?.isKept && absent.hasResponded)
        absent.sinceMs = Math.max(absent.sinceMs, nowMs + REJOIN_MS - member.graceMs);
    }
    this.#expected = members;
    for (const id of this.#absent.keys())
      if (!members.has(id) && !this.#listed.has(id)) this.#absent.delete(id);
    for (const [id, { endpoint, isKept }] of members)
      if (!this.#listed.has(id) && !this.#absent.has(id))
        this.#absent.set(
          id,
          new Absent(endpoint, nowMs, isKept ? nowMs + DISCOVERY_MS : probeAtMs),
        );
  }

  #onChange({ update, from, forgotten }: MembershipChange, nowMs: number): void {
    const { member: id, state, endpoint, ageSeconds = 0 } = update;
    if (forgotten) this.#listed.delete(id);
    else this.#listed.add(id);
    if (forgotten && state === 'dead' && this.#expected.get(id)?.isKept) return;
    if (forgotten || state === 'alive' || state === 'left') {
      this.#absent.delete(id);
      return;
    }
    const before = this.#absent.get(id);
    const absent = (from === 'suspect' && before) || new Absent(endpoint, nowMs);
    absent.isSameBoot = from === 'alive' || before?.isSameBoot === true;
    this.#absent.set(id, absent);
    absent.endpoint = endpoint;
    absent.isSuspect = state === 'suspect';
    if (update.exited === true) Object.assign(absent, REPORTED);
    if (from !== undefined || state !== 'dead') return;
    // The member died before this member started, for an unknown reason: a restart until probes show otherwise.
    absent.sinceMs -= ageSeconds * 1000;
    Object.assign(absent, REPORTED);
  }

  #onConnect(id: number, result: ConnectResult): void {
    const probe = this.#probes.get(id);
    if (probe === undefined) return;
    this.#probes.delete(id);
    const { member, absent, sentMs } = probe;
    const isSilent = result === 'timeout' && this.#isGone(member, absent);
    absent.probeAtMs = sentMs + this.#probeMs * (isSilent ? SILENT_PACE : 1);
    absent.isSameBoot ||= probe.isPing && result !== 'timeout';
    if (absent.isPingNext) {
      this.#onStalledPing(probe, result !== 'timeout');
      return;
    }
    absent.hasExited ||= result === 'refused';
    // After an exit, an accepted connection is the next process starting; before, it is a stalled one.
    const isKept = this.#expected.get(member)?.isKept === true;
    const isUp = result !== 'timeout' && (absent.hasExited || this.#listed.has(member) || isKept);
    absent.failures = isUp ? 0 : absent.failures + 1;
    absent.hasResponded ||= isUp;
    if (this.#isGone(member, absent)) absent.isSameBoot = false;
    // Endless probes would fill the backlog of a frozen process, so its data path is asked instead.
    absent.accepted = result === 'connected' ? absent.accepted + 1 : 0;
    if (isKept && absent.hasExited && absent.accepted >= ACCEPTED_MAX) {
      Object.assign(absent, { hasExited: false, stall: 'data', isPingNext: true });
      return;
    }
    if (!isUp || absent.hasExited) return;
    Object.assign(absent, { stall: 'host', isPingNext: true, probeAtMs: sentMs });
  }

  /**
   * While the data path answers, the host needs no probe. Otherwise only a member that monitors the host connects again,
   * after several pings, because each connection stays in the backlog of the process.
   */
  #onStalledPing({ member, absent, sentMs }: Probe, hasAnswered: boolean): void {
    if (hasAnswered) Object.assign(absent, { stall: 'data', failures: 0 });
    else absent.failures++;
    // An exit may have been reported meanwhile.
    if (absent.hasExited) Object.assign(absent, { isPingNext: false, failures: 0 });
    else if (this.#isGone(member, absent) && this.#expected.get(member)?.isMonitored)
      Object.assign(absent, { stall: 'host', isPingNext: false, failures: 0, probeAtMs: sentMs });
  }

  #isGone(member: string, { failures }: Absent): boolean {
    return failures >= (this.#multihomed.has(member) ? MULTIHOMED_FAILURES_MAX : FAILURES_MAX);
  }

  /**
   * A host that has rebooted without its agent refuses connections too, but runs no task. The data path ends with the
   * tasks, so only its answer extends a restart beyond a silence or the grace period, unless a reboot is ruled out.
   */
  #needsProof(member: string, absent: Absent, nowMs: number): boolean {
    const { graceMs = 0, isKept = false } = this.#expected.get(member) ?? {};
    if (!isKept || absent.isSameBoot || !absent.hasResponded || absent.accepted > 0) return false;
    const isExtended = graceMs === Infinity || nowMs >= absent.sinceMs + graceMs;
    return isExtended || this.#isGone(member, absent);
  }

  #evaluate(nowMs: number): void {
    const restarting = new Set<string>();
    const stalled = new Set<string>();
    const due: [string, Absent][] = [];
    this.#deadlineMs = Number.POSITIVE_INFINITY;
    for (const [id, absent] of this.#absent) {
      const { graceMs = 0, isMonitored = false, isKept = false } = this.#expected.get(id) ?? {};
      const graceEndMs = absent.sinceMs + graceMs;
      const isOverdue = nowMs >= graceEndMs;
      const isGone = this.#isGone(id, absent);
      if (isKept ? isGone && !absent.hasResponded : isOverdue || isGone) continue;
      // After the grace period, only a probe's result counts.
      const mayBeUp = !isGone && (!isOverdue || absent.hasResponded);
      if (mayBeUp && absent.hasExited) restarting.add(id);
      else if (mayBeUp && absent.stall !== undefined) {
        stalled.add(id);
        if (absent.stall === 'data' && !absent.isSuspect) restarting.add(id);
      } else if (absent.isSuspect && !isMonitored && this.#listed.size > SMALL_GROUP_MAX) continue;
      const endMs = isOverdue ? Number.POSITIVE_INFINITY : graceEndMs;
      const isDue = absent.probeAtMs <= nowMs;
      const isTrusted = absent.isReported && this.#indirect.has(id) && !isKept;
      if (isDue && !isTrusted) due.push([id, absent]);
      this.#deadlineMs = Math.min(this.#deadlineMs, endMs, isDue ? endMs : absent.probeAtMs);
    }
    due.sort(([, a], [, b]) => a.probeAtMs - b.probeAtMs);
    for (const one of due.slice(0, PROBES_MAX - this.#probes.size)) this.#probe(...one, nowMs);
    this.#restarting = keepIfEqual(this.#restarting, restarting);
    this.#stalled = keepIfEqual(this.#stalled, stalled);
  }

  #probe(member: string, absent: Absent, nowMs: number): void {
    const id = ++this.#probeCount;
    absent.probeAtMs = Number.POSITIVE_INFINITY;
    const lacksTcp = this.#indirect.has(member) || this.#multihomed.has(member);
    const isPing = absent.isPingNext || lacksTcp || this.#needsProof(member, absent, nowMs);
    this.#probes.set(id, { member, absent, sentMs: nowMs, isPing });
    const timeoutMs = this.#probeMs;
    if (isPing) this.#pings.push({ id, member, timeoutMs });
    else this.#connects.push({ id, endpoint: absent.endpoint, timeoutMs });
  }
}

function keepIfEqual(before: ReadonlySet<string>, after: ReadonlySet<string>): ReadonlySet<string> {
  return after.size === before.size && after.values().every((id) => before.has(id))
    ? before
    : after;
}
