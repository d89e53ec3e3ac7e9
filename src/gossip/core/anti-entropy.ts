/**
 * Anti-entropy: two nodes find and repair the differences between their record tables.
 *
 * Broadcasts can be lost, and sending whole tables would be too expensive. An exchange therefore narrows down:
 * 1. The initiator sends one digest per topic. If all match, the exchange ends.
 * 2. For topics that differ, both sides send version vectors, with one version per writing node.
 * 3. Each side sends the writes that the other lacks, in pages. The receiver requests each further page with `more`,
 *    which provides backpressure.
 *
 * Invariants: a delta that spans pages is merged only when complete, so an aborted exchange leaves no partial state. A
 * protocol violation ends the exchange and never throws.
 *
 * Steps 2 and 3 resemble Scuttlebutt reconciliation: https://www.cs.cornell.edu/home/rvr/papers/flowgossip.pdf
 */

import { assert, unreachable } from '../../base/assert.ts';
import { compareFields } from '../../base/compare-fields.ts';
import { type Delta, EVENTS_MAX, eventBytes, type RecordEvent } from '../wire/record-delta.ts';
import {
  type DeltaPart,
  type ExchangeMessage,
  type OwnerVersion,
  PAGE_PARTS_MAX,
  type TopicDigest,
  type TopicVector,
  VECTOR_OWNERS_MAX,
} from '../wire/record-exchange.ts';
import type { Merged, RecordTable } from './record-table.ts';

/** Target size of one page of writes. Well below the message size limit, because the last write may overshoot it. */
const PAGE_BYTES = 256 * 1024;
/** Worst-case header size of one delta fragment in a page, counted towards the page size. */
const PART_BYTES = 160;
const PAGES_MAX = 16_384;

/** Maximum number of concurrent exchanges initiated by peers. Further ones are refused. */
const INBOUND_MAX = 32;
const IDLE_MS_MAX = 5_000;

/**
 * While this process is overloaded, replies may be waiting unread, so a timeout is extended by `ms`, up to `count`
 * times.
 */
const GRACE = { ms: 1_000, count: 25 };

type Outcome = 'complete' | 'closed' | 'timeout' | 'unexpected' | 'refused';

export interface ExchangeEnd {
  readonly exchange: number;
  readonly member: string;
  readonly initiator: boolean;
  readonly outcome: Outcome;
  /** The exchange delivered new records. */
  readonly learned: boolean;
  /** Not all differing topics fit in one message, so another exchange is needed. */
  readonly partial: boolean;
}

/** Effects, in the order to perform them: send `messages`, then close the streams of `ends`. */
export interface ExchangeReady {
  readonly messages: readonly { readonly exchange: number; readonly message: ExchangeMessage }[];
  readonly ends: readonly ExchangeEnd[];
}

interface MissingWrites {
  readonly topic: string;
  readonly owner: string;
  readonly have: OwnerVersion | undefined;
}

interface Session extends Pick<ExchangeEnd, 'exchange' | 'member' | 'initiator'> {
  /** Current protocol phase, named after the kind of message that the peer must send next. */
  expects: 'digests' | 'vectors' | 'pages';
  deadlineMs: number;
  /** Number of times that the deadline was extended. */
  graces: number;
  missing: MissingWrites[];
  /** A delta that did not fit in the previous page, and how many of its writes have been sent. */
  unfinished: { readonly delta: Delta; readonly sent: number } | undefined;
  sentLast: boolean;
  receivedLast: boolean;
  /** Received parts of an incomplete delta. */
  assembling: { readonly head: DeltaPart['head']; readonly events: RecordEvent[] } | undefined;
  pageCount: number;
  learned: boolean;
  partial: boolean;
}

/** State machine for all of this node's anti-entropy exchanges, both inbound and outbound. */
export class AntiEntropy {
  readonly #table: RecordTable;
  readonly #onMerge: (merged: Merged, delta: Delta) => void;
  readonly #sessions = new Map<number, Session>();
  readonly #messages: ExchangeReady['messages'][number][] = [];
  readonly #ends: ExchangeEnd[] = [];

  constructor(table: RecordTable, onMerge: (merged: Merged, delta: Delta) => void) {
    this.#table = table;
    this.#onMerge = onMerge;
  }

  get activeCount(): number {
    return this.#sessions.size;
  }

  /**
   * Registers a new sync with a peer. If we initiate it, queues our digests, which are sent once the stream has opened.
   */
  open(exchange: number, member: string, initiator: boolean, nowMs: number): void {
    assert(!this.#sessions.has(exchange), 'an exchange opens once');
    const session: Session = {
      exchange,
      member,
      initiator,
      expects: initiator ? 'vectors' : 'digests',
      deadlineMs: nowMs + IDLE_MS_MAX,
      graces: 0,
      missing: [],
      unfinished: undefined,
      sentLast: false,
      receivedLast: false,
      assembling: undefined,
      pageCount: 0,
      learned: false,
      partial: false,
    };
    this.#sessions.set(exchange, session);
    const inbound = this.#sessions
      .values()
      .filter((each) => !each.initiator)
      .toArray();
    if (initiator) this.#send(session, { kind: 'digests', topics: this.#table.digests() });
    else if (inbound.length > INBOUND_MAX) this.#end(session, 'refused');
  }

  /** Handles a peer's message. @returns The peer's id, or `undefined` if the exchange has already ended. */
  receive(exchange: number, message: ExchangeMessage, nowMs: number): string | undefined {
    const session = this.#sessions.get(exchange);
    if (session === undefined) return undefined;
    session.deadlineMs = nowMs + IDLE_MS_MAX;
    const outcome = this.#receive(session, message, nowMs);
    if (outcome !== undefined) this.#end(session, outcome);
    return session.member;
  }

  closed(exchange: number): void {
    const session = this.#sessions.get(exchange);
    if (session !== undefined) this.#end(session, 'closed');
  }

  timeout(nowMs: number, isBehind = false): void {
    for (const session of this.#sessions.values()) {
      if (session.deadlineMs > nowMs) continue;
      if (isBehind && session.graces++ < GRACE.count) session.deadlineMs = nowMs + GRACE.ms;
      else this.#end(session, 'timeout');
    }
  }

  nextDeadlineMs(): number | undefined {
    const deadlines = Array.from(this.#sessions.values(), ({ deadlineMs }) => deadlineMs);
    return deadlines.length === 0 ? undefined : Math.min(...deadlines);
  }

  takeReady(): ExchangeReady {
    return { messages: this.#messages.splice(0), ends: this.#ends.splice(0) };
  }

  #receive(session: Session, message: ExchangeMessage, nowMs: number): Outcome | undefined {
    const { expects, sentLast, receivedLast } = session;
    switch (message.kind) {
      case 'digests':
        return expects === 'digests' ? this.#answerDigests(session, message.topics) : 'unexpected';
      case 'vectors':
        if (expects !== 'vectors') return 'unexpected';
        return this.#answerVectors(session, message.topics, message.partial);
      case 'page':
        if (expects !== 'pages' || receivedLast) return 'unexpected';
        return this.#onPage(session, message.parts, message.last, nowMs);
      case 'more':
        if (expects !== 'pages' || sentLast) return 'unexpected';
        this.#sendPage(session);
        return outcomeOf(session);
      default:
        return unreachable(message);
    }
  }

  #answerDigests(session: Session, theirs: readonly TopicDigest[]): Outcome | undefined {
    const differing = this.#table.differingTopics(theirs);
    const vectors = this.#vectorsOf(differing);
    session.partial = vectors.partial;
    this.#send(session, vectors);
    session.expects = 'vectors';
    return differing.length === 0 ? 'complete' : undefined;
  }

  #vectorsOf(topics: readonly string[]): ExchangeMessage & { readonly kind: 'vectors' } {
    const vectors: TopicVector[] = [];
    let ownersLeft = VECTOR_OWNERS_MAX;
    for (const topic of topics) {
      const owners = this.#table.vector(topic);
      if (owners.length > ownersLeft) continue;
      ownersLeft -= owners.length;
      vectors.push({ topic, owners });
    }
    return { kind: 'vectors', topics: vectors, partial: vectors.length < topics.length };
  }

  #answerVectors(
    session: Session,
    theirs: readonly TopicVector[],
    partial: boolean,
  ): Outcome | undefined {
    session.expects = 'pages';
    session.partial ||= partial;
    if (session.initiator && theirs.length === 0) return 'complete';
    const known = theirs.filter(({ topic }) => this.#table.has(topic));
    if (session.initiator) this.#send(session, this.#vectorsOf(known.map(({ topic }) => topic)));
    session.missing = known.flatMap((vector) => this.#missingWrites(vector));
    this.#sendPage(session);
    return outcomeOf(session);
  }

  #missingWrites({ topic, owners }: TopicVector): MissingWrites[] {
    const have = new Map(owners.map((version) => [version.owner, version]));
    return this.#table
      .vector(topic)
      .filter(({ owner }) => this.#table.knowsMore(topic, owner, have.get(owner)))
      .map(({ owner }) => ({ topic, owner, have: have.get(owner) }));
  }

  #sendPage(session: Session): void {
    const parts: DeltaPart[] = [];
    let sizeBytes = 0;
    while (sizeBytes < PAGE_BYTES && parts.length < PAGE_PARTS_MAX) {
      const unfinished = session.unfinished ?? this.#nextDelta(session);
      if (unfinished === undefined) break;
      const { events, ...head } = unfinished.delta;
      let end = unfinished.sent;
      sizeBytes += PART_BYTES;
      for (; end < events.length && sizeBytes < PAGE_BYTES; end++) {
        sizeBytes += eventBytes(events[end] as RecordEvent);
      }
      const final = end === events.length;
      parts.push({ head, events: events.slice(unfinished.sent, end), final });
      session.unfinished = final ? undefined : { delta: unfinished.delta, sent: end };
    }
    session.sentLast = session.unfinished === undefined && session.missing.length === 0;
    this.#send(session, { kind: 'page', parts, last: session.sentLast });
  }

  /** Returns the next delta that the peer lacks, skipping topics that we have unsubscribed from meanwhile. */
  #nextDelta(session: Session): { readonly delta: Delta; readonly sent: number } | undefined {
    for (let next = session.missing.shift(); next !== undefined; next = session.missing.shift()) {
      const delta = this.#table.deltaFor(next.topic, next.owner, next.have);
      if (delta !== undefined) return { delta, sent: 0 };
    }
    return undefined;
  }

  #onPage(
    session: Session,
    parts: readonly DeltaPart[],
    last: boolean,
    nowMs: number,
  ): Outcome | undefined {
    session.pageCount += 1;
    if (session.pageCount > PAGES_MAX) return 'unexpected';
    for (const part of parts) {
      const delta = this.#assemble(session, part);
      if (delta === 'unexpected') return delta;
      if (delta === undefined) continue;
      const merged = this.#table.merge(delta, nowMs);
      if (merged === 'merged') session.learned = true;
      this.#onMerge(merged, delta);
    }
    if (last && session.assembling !== undefined) return 'unexpected';
    session.receivedLast = last;
    if (!last) this.#send(session, { kind: 'more' });
    return outcomeOf(session);
  }

  /**
   * Reassembles a fragmented delta. Returns `undefined` until the last part, and `unexpected` for an inconsistent one.
   */
  #assemble(session: Session, part: DeltaPart): Delta | undefined | 'unexpected' {
    const before = session.assembling;
    session.assembling = undefined;
    if (before === undefined && part.final) return { ...part.head, events: part.events };

    const events = before?.events ?? [];
    const first = part.events[0];
    const rising = first === undefined || first.seq > (events.at(-1)?.seq ?? part.head.from);
    if (before !== undefined && !sameHead(before.head, part.head)) return 'unexpected';
    if (!rising || events.length + part.events.length > EVENTS_MAX) return 'unexpected';
    events.push(...part.events);
    if (part.final) return { ...part.head, events };
    session.assembling = { head: part.head, events };
    return undefined;
  }

  #send(session: Session, message: ExchangeMessage): void {
    this.#messages.push({ exchange: session.exchange, message });
  }

  #end(session: Session, outcome: Outcome): void {
    const { exchange, member, initiator, learned, partial } = session;
    this.#sessions.delete(exchange);
    this.#ends.push({ exchange, member, initiator, outcome, learned, partial });
  }
}

function outcomeOf({ sentLast, receivedLast }: Session): Outcome | undefined {
  return sentLast && receivedLast ? 'complete' : undefined;
}

const sameHead = compareFields<DeltaPart['head']>({
  topic: 'value',
  owner: 'value',
  epoch: 'value',
  from: 'value',
  to: 'value',
});
