/**
 * A cluster-wide barrier: waits until all live members confirm some conditions, called facts.
 *
 * A rolling update may stop a task only once no node sends it traffic, and a fixed delay would be either too long or
 * too short (ADR 20). So the task's node long-polls the others for facts such as "has applied my records up to version
 * N". Each member is asked until it confirms, dies or is marked unresponsive ("silent"), or the wait times out. Members
 * that join during a wait are asked too.
 *
 * Facts are opaque strings here. Per member, a fact moves from `unsent` into a request, and then to `known`. If the
 * request fails or the response omits the fact, it returns to `unsent`.
 *
 * Invariant for callers: once a fact is true on a member, it stays true until that member restarts. This lets
 * concurrent waits share both requests and results.
 */

import { unreachable } from '../../base/assert.ts';
import { backoffMs } from '../../base/backoff.ts';
import { MultiMap } from '../../base/collections.ts';
import type { Core } from '../../base/core.ts';
import { ROUND_FACTS_MAX } from '../wire/round.ts';

/**
 * Maximum concurrent requests per member. A member holds a request open until it has something to confirm (a long
 * poll), so with a limit of one, a slow request would delay all later ones.
 */
const REQUESTS_MAX = 4;
/**
 * This many requests may go to a member back to back. Further ones are spaced `PACE_MS` apart, so that the conditions
 * awaiting its confirmation accumulate and share a request.
 */
const BURST_REQUESTS = 6;
const PACE_MS = 150;
export const REQUEST_FACTS_MAX = ROUND_FACTS_MAX;
/** Maximum duration of a long poll. The member then sends an empty response, which shows that it is alive. */
export const HOLD_MS = 2000;
/** Request timeout: the long-poll duration, plus the same again for network delay. */
export const REQUEST_MS_MAX = 2 * HOLD_MS;
/** Initial backoff after a failed request or an empty response. Doubles with each failure. */
const RETRY_MS = 50;
const RETRY_MS_MAX = 1000;
/** Maximum number of concurrent waits. Further ones fail immediately, as if they had timed out. */
export const ACKNOWLEDGEMENT_WAITS_MAX = 8192;

export type AcknowledgementInput =
  | { readonly kind: 'timeout' }
  /** Waits up to `forMs` until every member confirms every condition in `facts`. `id` must be unique. */
  | {
      readonly kind: 'wait';
      readonly id: number;
      readonly facts: readonly string[];
      readonly forMs: number;
      /** Only these members must acknowledge. */
      readonly among?: ReadonlySet<string>;
      /** Extra conditions that each member is asked about once. The result is reported, but never blocks the wait. */
      readonly optional?: readonly string[];
      /** Also wait for members that are marked unresponsive, which are normally skipped. */
      readonly waitsForSilent?: boolean;
      /**
       * Delays this wait's requests until the next call of `step`, so that waits started together can share the same
       * requests.
       */
      readonly isDeferred?: boolean;
    }
  /** Cancels a wait for acknowledgements. No result is reported for it. */
  | { readonly kind: 'cancel'; readonly id: number }
  /** Names the members to ask, which are the alive and the suspect ones. */
  | { readonly kind: 'members'; readonly ids: readonly string[] }
  /** Sets the members that are currently unresponsive. They get no requests, and by default are not waited for. */
  | { readonly kind: 'silent'; readonly ids: readonly string[] }
  /** Delivers responses: the conditions that were confirmed for each request. A failed request confirms none. */
  | {
      readonly kind: 'answers';
      readonly answers: readonly { readonly request: number; readonly facts: readonly string[] }[];
    };

export interface AcknowledgementRequest {
  readonly request: number;
  readonly member: string;
  readonly facts: readonly string[];
}

export interface Settled {
  readonly id: number;
  /** These members had not acknowledged by the timeout. */
  readonly missing: readonly string[];
  /** Members that were not waited for because they are marked unresponsive. */
  readonly skipped: readonly string[];
  /** Members that did not confirm all of the wait's optional conditions. */
  readonly lacking: readonly string[];
}

/** Effects for the caller to perform in order: send the requests, then report the finished waits. */
export interface AcknowledgementReady {
  readonly requests: readonly AcknowledgementRequest[];
  readonly settled: readonly Settled[];
}

interface Wait {
  readonly facts: readonly string[];
  readonly optional: readonly string[];
  readonly waitsForSilent: boolean;
  readonly deadlineMs: number;
  readonly among: ReadonlySet<string> | undefined;
  /** Members that have not yet confirmed all required conditions. */
  readonly missing: Set<string>;
}

class Member {
  /** Conditions that this member has confirmed, cached for as long as any wait refers to them. */
  readonly known = new Set<string>();
  /** Conditions that this member has yet to confirm. */
  readonly needed = new Set<string>();
  /** The subset of `needed` that is not part of any request in flight. */
  readonly unsent = new Set<string>();
  /** Rate limiter state (GCRA, a leaky bucket): each request moves this time forward by `PACE_MS`. */
  pacedUntilMs = 0;
  readonly requests = new Map<number, Pick<Wait, 'facts' | 'deadlineMs'>>();
  retryAtMs = 0;
  failures = 0;
}

/** Tracks waits for cluster-wide acknowledgements, and decides which member to ask for what, and when. */
export class Acknowledgements implements Core<AcknowledgementInput, AcknowledgementReady> {
  readonly #waits = new Map<number, Wait>();
  /** For each condition, the ids of the waits that refer to it. */
  readonly #waitsByFact = new MultiMap<string, number>();
  readonly #members = new Map<string, Member>();
  readonly #memberOf = new Map<number, string>();
  /** Conditions that are asked about only once per member, and never retried. */
  readonly #optional = new Set<string>();
  #silent: ReadonlySet<string> = new Set();
  #requestCount = 0;
  readonly #requests: AcknowledgementRequest[] = [];
  readonly #settled: Settled[] = [];

  get waitCount(): number {
    return this.#waits.size;
  }

  step(input: AcknowledgementInput, nowMs: number): void {
    switch (input.kind) {
      case 'timeout':
        break;
      case 'wait':
        this.#onWait(input.id, {
          facts: input.facts,
          optional: input.optional ?? [],
          waitsForSilent: input.waitsForSilent ?? false,
          deadlineMs: nowMs + input.forMs,
          among: input.among,
          missing: new Set(),
        });
        if (input.isDeferred) return;
        break;
      case 'cancel':
        this.#drop(input.id);
        break;
      case 'members':
        this.#onMembers(input.ids);
        break;
      case 'silent':
        this.#silent = new Set(input.ids);
        break;
      case 'answers':
        for (const { request, facts } of input.answers) this.#onAnswer(request, facts, nowMs);
        break;
      default:
        unreachable(input);
    }
    this.#onTime(nowMs);
  }

  takeReady(): AcknowledgementReady {
    return { requests: this.#requests.splice(0), settled: this.#settled.splice(0) };
  }

  nextDeadlineMs(): number | undefined {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const { deadlineMs } of this.#waits.values()) nextMs = Math.min(nextMs, deadlineMs);
    for (const [name, member] of this.#members) {
      for (const { deadlineMs } of member.requests.values()) nextMs = Math.min(nextMs, deadlineMs);
      nextMs = Math.min(nextMs, this.#nextRequestMs(name, member));
    }
    return nextMs === Number.POSITIVE_INFINITY ? undefined : nextMs;
  }

  #onWait(id: number, wait: Wait): void {
    if (this.#waits.size >= ACKNOWLEDGEMENT_WAITS_MAX) {
      const missing = [...this.#members.keys()];
      this.#settled.push({ id, missing, skipped: [], lacking: missing });
      return;
    }
    this.#waits.set(id, wait);
    for (const fact of wait.optional) this.#optional.add(fact);
    for (const fact of [...wait.facts, ...wait.optional]) this.#waitsByFact.set(fact, id);
    for (const [name, member] of this.#members) include(wait, name, member);
  }

  #onMembers(ids: readonly string[]): void {
    const named = new Set(ids);
    for (const [id, { requests }] of this.#members) {
      if (named.has(id)) continue;
      this.#members.delete(id);
      for (const { missing } of this.#waits.values()) missing.delete(id);
      for (const request of requests.keys()) this.#memberOf.delete(request);
    }
    for (const id of named) {
      if (this.#members.has(id)) continue;
      const member = new Member();
      this.#members.set(id, member);
      for (const wait of this.#waits.values()) include(wait, id, member);
    }
  }

  #onAnswer(request: number, facts: readonly string[], nowMs: number): void {
    const name = this.#memberOf.get(request) ?? '';
    const member = this.#members.get(name);
    const requested = member?.requests.get(request)?.facts;
    this.#memberOf.delete(request);
    if (member === undefined || requested === undefined) return;
    member.requests.delete(request);
    for (const fact of requested)
      if (member.needed.has(fact) && !this.#optional.has(fact)) member.unsent.add(fact);
    const expected = new Set(requested);
    const isProgress = facts.some((fact) => expected.has(fact));
    if (isProgress) member.failures = 0;
    else this.#pause(member, nowMs);
    for (const fact of facts) if (expected.has(fact)) this.#acknowledge(name, member, fact);
  }

  #acknowledge(name: string, { known, needed, unsent }: Member, fact: string): void {
    if (!needed.delete(fact)) return;
    unsent.delete(fact);
    known.add(fact);
    for (const id of this.#waitsByFact.get(fact)) {
      const wait = this.#waits.get(id);
      if (wait?.facts.every((each) => known.has(each))) wait.missing.delete(name);
    }
  }

  #pause(member: Member, nowMs: number): void {
    const pauseMs = backoffMs(RETRY_MS, member.failures, RETRY_MS_MAX);
    member.failures = Math.min(member.failures + 1, 10);
    member.retryAtMs = nowMs + pauseMs;
  }

  #onTime(nowMs: number): void {
    for (const [id, wait] of this.#waits)
      if (wait.deadlineMs <= nowMs || this.#isDone(wait)) this.#settle(id, wait);
    for (const [name, member] of this.#members) {
      for (const [request, { deadlineMs }] of member.requests)
        if (deadlineMs <= nowMs) this.#onAnswer(request, [], nowMs);
      this.#request(name, member, nowMs);
    }
  }

  #request(name: string, member: Member, nowMs: number): void {
    while (this.#nextRequestMs(name, member) <= nowMs) {
      const facts = [...member.unsent].slice(0, REQUEST_FACTS_MAX);
      for (const fact of facts) member.unsent.delete(fact);
      // The rate limit exists to encourage batching, so full requests are exempt.
      if (facts.length < REQUEST_FACTS_MAX)
        member.pacedUntilMs = Math.max(member.pacedUntilMs, nowMs) + PACE_MS;
      this.#requestCount += 1;
      member.requests.set(this.#requestCount, { facts, deadlineMs: nowMs + REQUEST_MS_MAX });
      this.#memberOf.set(this.#requestCount, name);
      this.#requests.push({ request: this.#requestCount, member: name, facts });
    }
  }

  #nextRequestMs(name: string, { requests, unsent, retryAtMs, pacedUntilMs }: Member): number {
    if (unsent.size === 0 || requests.size >= REQUESTS_MAX || this.#silent.has(name))
      return Number.POSITIVE_INFINITY;
    return Math.max(retryAtMs, pacedUntilMs - (BURST_REQUESTS - 1) * PACE_MS);
  }

  #isDone({ missing, waitsForSilent }: Wait): boolean {
    if (missing.size > (waitsForSilent ? 0 : this.#silent.size)) return false;
    return missing.values().every((name) => this.#silent.has(name));
  }

  #settle(id: number, { missing, optional, among, waitsForSilent }: Wait): void {
    const isSkipped = (name: string) => !waitsForSilent && this.#silent.has(name);
    const lacks = ([name, { known }]: [string, Member]) =>
      among?.has(name) !== false && optional.some((fact) => !known.has(fact));
    this.#settled.push({
      id,
      missing: missing
        .values()
        .filter((name) => !isSkipped(name))
        .toArray(),
      skipped: missing.values().filter(isSkipped).toArray(),
      lacking:
        optional.length === 0
          ? []
          : this.#members
              .entries()
              .filter(lacks)
              .map(([name]) => name)
              .toArray(),
    });
    this.#drop(id);
  }

  #drop(id: number): void {
    const { facts = [], optional = [] } = this.#waits.get(id) ?? {};
    this.#waits.delete(id);
    for (const fact of [...facts, ...optional]) {
      this.#waitsByFact.set(fact, id, false);
      if (this.#waitsByFact.has(fact)) continue;
      this.#optional.delete(fact);
      for (const { known, needed, unsent } of this.#members.values())
        for (const set of [known, needed, unsent]) set.delete(fact);
    }
  }
}

/**
 * Makes a wait depend on a member, and queues the conditions that the member must still confirm. Does nothing if the
 * wait is restricted to other members, or if this member has already confirmed every required condition.
 */
function include(wait: Wait, name: string, { known, needed, unsent }: Member): void {
  if (wait.among?.has(name) === false) return;
  if (wait.facts.every((fact) => known.has(fact))) return;
  wait.missing.add(name);
  for (const fact of [...wait.facts, ...wait.optional]) {
    if (known.has(fact)) continue;
    if (!needed.has(fact)) unsent.add(fact);
    needed.add(fact);
  }
}
