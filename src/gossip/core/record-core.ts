import { unreachable } from '../../base/assert.js';
import type { Core } from '../../base/core.js';
import { Prng } from '../../base/prng.js';
import { type Delta, DIRECTORY, eventBytes } from '../wire/record-delta.js';
import type { ExchangeMessage } from '../wire/record-exchange.js';
import { AntiEntropy, EXCHANGE_LIMITS, type ExchangeEnd } from './anti-entropy.js';
import { type DialTarget, RecordDialer } from './record-dialer.js';
import {
  type Hash,
  type Merged,
  RECORD_LIMITS,
  RecordTable,
  type TopicChange,
} from './record-table.js';
import type { MemberStatus } from './restarts.js';

/** Collects writes for this time into one message. */
const COALESCE_MS = 10;
/** Size at which pending writes are sent immediately. */
const GOSSIP_BYTES = 64 * 1024;
/** Larger deltas are left to anti-entropy. The limit of gossipsub messages is 1 MiB. */
const GOSSIP_BYTES_MAX = 256 * 1024;
const ROUND_MS = 10_000;
/**
 * After this many rounds without a write or a change of connections, only one in as many starts an exchange. The members
 * that know a new record keep the full rate, and reach those that missed it.
 */
const QUIET_ROUNDS = 3;
/** A member behind a metered link starts the rounds across it, at this interval. */
const METERED_ROUND_MS = 3_600_000;
const ROUND_JITTER = 0.3;
/**
 * After a new subscription or connection, gossipsub may not know all receivers yet. For
 * `FREQUENT_MS`, exchanges therefore run every `FREQUENT_ROUND_MS`.
 */
const FREQUENT_MS = 5_000;
const FREQUENT_ROUND_MS = 1_000;
/** Delay after an exchange that the peer aborted. */
const CLOSED_RETRY_MS = 1_000;
/** Delay before an exchange fills a gap: gossip may only have reordered the messages. */
const GAP_MS = 60;
const GAP_RETRY_MS = 500;
/** New records from an exchange start exchanges with this many members, after a random delay. */
const RUMOR_FANOUT = 3;
const RUMOR_MS = 150;
/** Concurrent exchanges started by this node. */
const OUTBOUND_MAX = 4;
/** Shortest interval of exchanges started with the same member. */
const REPEAT_MS = 100;

/** Consecutive exchange timeouts after which the connection is closed. */
const TIMEOUTS_MAX = 2;

export interface RecordMember extends DialTarget {
  readonly state: MemberStatus;
}

export interface RecordCoreConfig {
  readonly self: string;
  /** Higher than all earlier epochs of this owner: the wall clock at start, in milliseconds. */
  readonly epoch: number;
  readonly seed: number;
  readonly hash: Hash;
}

export type RecordInput =
  | { readonly kind: 'timeout' }
  | { readonly kind: 'subscribe' | 'unsubscribe'; readonly topic: string }
  /** Requires a subscription. `value` undefined deletes the record. */
  | {
      readonly kind: 'publish';
      readonly topic: string;
      readonly key: string;
      readonly value: Uint8Array | undefined;
    }
  | { readonly kind: 'members'; readonly members: readonly RecordMember[] }
  /** Members to stay connected to, whatever SWIM knows about them. */
  | { readonly kind: 'hubs'; readonly hubs: readonly DialTarget[] }
  | { readonly kind: 'admitted'; readonly ids: ReadonlySet<string> }
  /** The first connection to a member opened. */
  | { readonly kind: 'connected'; readonly member: string; readonly outbound: boolean }
  /** The last connection to a member closed, or a dial failed. */
  | { readonly kind: 'disconnected'; readonly member: string }
  /** A pinned connection carries other streams and must stay open. */
  | { readonly kind: 'pinned'; readonly member: string; readonly isPinned: boolean }
  | { readonly kind: 'gossip'; readonly delta: Delta }
  /** Gossipsub had no peer to send this node's delta to. */
  | { readonly kind: 'undelivered'; readonly topic: string }
  /** A member has writes that are missing here; gossip may still deliver them. */
  | { readonly kind: 'sync'; readonly member: string }
  /** A member opened a stream. `exchange` is negative and new. */
  | { readonly kind: 'exchange_opened'; readonly exchange: number; readonly member: string }
  | {
      readonly kind: 'exchange_message';
      readonly exchange: number;
      readonly message: ExchangeMessage;
    }
  | { readonly kind: 'exchange_closed'; readonly exchange: number };

/** Effects, in the order to perform them. */
export interface RecordReady {
  /** Gossipsub topics. */
  readonly subscribe: readonly string[];
  readonly unsubscribe: readonly string[];
  /** Members to disconnect, which includes canceling a dial. */
  readonly disconnects: readonly string[];
  readonly dials: readonly DialTarget[];
  readonly gossip: readonly Delta[];
  /** Streams to open over existing connections. */
  readonly opens: readonly { readonly exchange: number; readonly member: string }[];
  readonly messages: readonly { readonly exchange: number; readonly message: ExchangeMessage }[];
  /**
   * Streams to close after their messages are sent, or to abort if the outcome is not `complete`.
   */
  readonly ends: readonly ExchangeEnd[];
  readonly changed: readonly TopicChange[];
}

export type RecordCounter =
  | Merged
  | `exchange_${ExchangeEnd['outcome']}`
  | 'exchanges_started'
  | 'gossip_sent'
  | 'gossip_unheard'
  | 'gossip_oversized'
  | 'gaps'
  | 'behind'
  | 'own_epoch_raised'
  | 'own_epoch_absurd'
  | 'topics_over_limit'
  | 'own_keys_over_limit'
  | 'connections_stalled';

/**
 * Decides what to gossip, when to start anti-entropy exchanges, and which members to connect to.
 *
 * Gossip is fast, but may lose, duplicate and reorder messages. Consistency depends on anti-entropy
 * alone: an exchange with a random connected member every ten seconds (thirty at rest), and immediately when records
 * may be missing: after a gap in gossip, a subscription, a new connection, the recovery of a
 * member, a write that gossip did not deliver, or new records from an exchange.
 */
export class RecordCore implements Core<RecordInput, RecordReady> {
  readonly table: RecordTable;
  readonly #self: string;
  readonly #prng: Prng;
  readonly #dialer: RecordDialer;
  readonly #exchanges: AntiEntropy;
  /** When to start an exchange, by member. */
  readonly #due = new Map<string, number>();
  readonly #outbound = new Set<string>();
  /** Exchanges that timed out since the member's last message. */
  readonly #timeouts = new Map<string, number>();
  readonly #pendingBytes = new Map<string, number>();
  readonly #counters = new Map<RecordCounter, number>();
  #members: ReadonlyMap<string, RecordMember> = new Map();
  #admitted: ReadonlySet<string> = new Set();
  #hubs: readonly DialTarget[] = [];
  #meteredRoundMs = 0;
  #flushMs = Number.POSITIVE_INFINITY;
  #roundMs: number | undefined;
  #compareOftenUntilMs = 0;
  #quietRounds = 0;
  #gapMs = Number.POSITIVE_INFINITY;
  #exchangeCount = 0;
  #isPlanStale = false;
  #subscribes: string[] = [];
  #unsubscribes: string[] = [];
  #gossip: Delta[] = [];
  #opens: { readonly exchange: number; readonly member: string }[] = [];
  #messages: RecordReady['messages'][number][] = [];
  #ends: ExchangeEnd[] = [];

  constructor({ self, epoch, seed, hash }: RecordCoreConfig) {
    this.#self = self;
    this.#prng = new Prng(seed);
    this.table = new RecordTable(self, epoch, hash, RECORD_LIMITS);
    this.#dialer = new RecordDialer(self, this.#prng);
    const onMerge = (merged: Merged, delta: Delta) => this.#onMerge(merged, delta);
    this.#exchanges = new AntiEntropy(this.table, onMerge, EXCHANGE_LIMITS);
    this.#subscribes.push(DIRECTORY);
  }

  get counters(): ReadonlyMap<RecordCounter, number> {
    return this.#counters;
  }

  connected(): readonly string[] {
    return this.#dialer.connected();
  }

  step(input: RecordInput, nowMs: number): void {
    this.#nowMs = nowMs;
    this.#apply(input, nowMs);
    this.#onTimeout(nowMs);
  }

  /** Keeps the time of the last step, because merging calls back without it. */
  #nowMs = 0;

  takeReady(): RecordReady {
    const { dials, disconnects } = this.#dialer.takeReady();
    const ready = {
      subscribe: this.#subscribes,
      unsubscribe: this.#unsubscribes,
      disconnects,
      dials,
      gossip: this.#gossip,
      opens: this.#opens,
      messages: this.#messages,
      ends: this.#ends,
      changed: this.table.takeChanged(),
    };
    this.#subscribes = [];
    this.#unsubscribes = [];
    this.#gossip = [];
    this.#opens = [];
    this.#messages = [];
    this.#ends = [];
    return ready;
  }

  nextDeadlineMs(): number | undefined {
    let nextMs = Math.min(this.#flushMs, this.#gapMs, this.#roundMs ?? Number.POSITIVE_INFINITY);
    nextMs = Math.min(nextMs, this.#dialer.nextDeadlineMs() ?? nextMs);
    nextMs = Math.min(nextMs, this.#exchanges.nextDeadlineMs() ?? nextMs);
    if (this.#outbound.size < OUTBOUND_MAX) {
      for (const [member, dueMs] of this.#due) {
        if (!this.#outbound.has(member)) nextMs = Math.min(nextMs, dueMs);
      }
    }
    return nextMs === Number.POSITIVE_INFINITY ? undefined : nextMs;
  }

  #apply(input: RecordInput, nowMs: number): void {
    switch (input.kind) {
      case 'timeout':
        break;
      case 'subscribe':
        this.#subscribe(input.topic, nowMs);
        break;
      case 'unsubscribe':
        this.#unsubscribe(input.topic, nowMs);
        break;
      case 'publish':
        this.#publish(input.topic, input.key, input.value, nowMs);
        break;
      case 'members':
        this.#onMembers(input.members, nowMs);
        break;
      case 'hubs':
        this.#hubs = input.hubs;
        this.#isPlanStale = true;
        break;
      case 'admitted':
        this.#onAdmitted(input.ids, nowMs);
        break;
      case 'connected':
        this.#dialer.onConnected(input.member, input.outbound, nowMs);
        // The dialing side starts the exchange; the other one only if no exchange arrives.
        this.#scheduleExchange(input.member, nowMs + (input.outbound ? 0 : 2 * RUMOR_MS));
        this.#compareOften(nowMs);
        break;
      case 'disconnected':
        this.#dialer.onDisconnected(input.member, nowMs);
        this.#due.delete(input.member);
        this.#timeouts.delete(input.member);
        break;
      case 'pinned':
        this.#dialer.pin(input.member, input.isPinned, nowMs);
        break;
      case 'gossip':
        this.#onMerge(this.table.merge(input.delta, nowMs), input.delta);
        break;
      case 'undelivered':
        this.#onUndelivered(input.topic, nowMs);
        break;
      case 'sync':
        this.#onSyncRequest(input.member, nowMs);
        break;
      case 'exchange_opened':
        this.#exchanges.open(input.exchange, input.member, false, nowMs);
        // This exchange replaces the scheduled one.
        this.#due.delete(input.member);
        break;
      case 'exchange_message':
        this.#timeouts.delete(this.#exchanges.receive(input.exchange, input.message, nowMs) ?? '');
        break;
      case 'exchange_closed':
        this.#exchanges.closed(input.exchange);
        break;
      default:
        unreachable(input);
    }
  }

  #subscribe(topic: string, nowMs: number): void {
    if (this.table.has(topic)) return;
    if (!this.table.subscribe(topic, nowMs)) {
      this.#count('topics_over_limit');
      return;
    }
    this.#subscribes.push(topic);
    this.#isPlanStale = true;
    this.#flushSoon(nowMs);
    this.#compareOften(nowMs);
    const connected = this.#connectedTo(topic);
    for (const member of this.#pick(connected, 2)) this.#scheduleExchange(member, nowMs);
  }

  #unsubscribe(topic: string, nowMs: number): void {
    if (!this.table.has(topic)) return;
    this.table.unsubscribe(topic, nowMs);
    this.#unsubscribes.push(topic);
    this.#pendingBytes.delete(topic);
    this.#isPlanStale = true;
    this.#flushSoon(nowMs);
  }

  #publish(topic: string, key: string, value: Uint8Array | undefined, nowMs: number): void {
    // Flush before the limit is exceeded: a delta must end at a complete write, see `RecordLog`.
    const pendingBytes = this.#pendingBytes.get(topic) ?? 0;
    const bytes = eventBytes({ key, seq: 0, value });
    if (pendingBytes + bytes > GOSSIP_BYTES) this.#announce(topic);
    if (!this.table.publish(topic, key, value, nowMs)) {
      this.#count('own_keys_over_limit');
      return;
    }
    this.#pendingBytes.set(topic, (this.#pendingBytes.get(topic) ?? 0) + bytes);
    this.#flushSoon(nowMs);
  }

  #onMembers(members: readonly RecordMember[], nowMs: number): void {
    const before = this.#members;
    this.#members = new Map(members.map((member) => [member.id, member]));
    const gone = ({ state }: RecordMember) => state === 'dead' || state === 'left';
    this.table.setSuspended(new Set(members.filter(gone).map(({ id }) => id)));
    this.#isPlanStale = true;
    this.#planConnections(nowMs);
    for (const member of members) {
      const was = before.get(member.id)?.state;
      // A new connection with a dead member stays: it may be the only route for the refutation.
      if (gone(member) && was !== member.state) this.#dialer.disconnect(member.id);
      else if (member.state === 'alive' && was !== undefined && was !== 'alive') {
        // An open connection may be stalled in TCP retransmission: an exchange will show it.
        this.#dialer.dialNow(member.id, nowMs);
        if (!this.#dialer.isConnected(member.id)) continue;
        this.#scheduleExchange(member.id, nowMs);
        this.#timeouts.set(member.id, TIMEOUTS_MAX - 1);
      }
    }
  }

  #onAdmitted(ids: ReadonlySet<string>, nowMs: number): void {
    const added = [...ids].some((id) => id !== this.#self && !this.#admitted.has(id));
    for (const id of this.#admitted) if (!ids.has(id)) this.#dialer.disconnect(id);
    this.#admitted = ids;
    this.table.setAdmitted(ids);
    this.#isPlanStale = true;
    // Earlier deltas of the new member were rejected: fetch them.
    if (added)
      for (const member of this.#pick(this.#dialer.connected(), 2))
        this.#scheduleExchange(member, nowMs);
  }

  #onUndelivered(topic: string, nowMs: number): void {
    this.#count('gossip_unheard');
    const connected = this.#connectedTo(topic);
    for (const member of this.#pick(connected, RUMOR_FANOUT))
      this.#scheduleExchange(member, nowMs + GAP_MS);
  }

  #onSyncRequest(member: string, nowMs: number): void {
    this.#count('behind');
    if (this.#dialer.isConnected(member)) this.#scheduleExchange(member, nowMs + GAP_MS);
  }

  #onMerge(merged: Merged, { topic, owner, epoch }: Delta): void {
    this.#count(merged);
    if (merged === 'merged') this.#quietRounds = 0;
    if (merged === 'merged' && topic === DIRECTORY) this.#isPlanStale = true;
    if (merged === 'own_ahead') {
      const raiseEpoch = this.table.raiseEpoch(epoch, this.#nowMs);
      this.#count(raiseEpoch ? 'own_epoch_raised' : 'own_epoch_absurd');
      if (raiseEpoch) this.#flushSoon(this.#nowMs);
    }
    if (merged !== 'gap') return;
    this.#count('gaps');
    const from = this.#dialer.isConnected(owner)
      ? owner
      : this.#pick(this.#connectedTo(topic), 1)[0];
    if (from !== undefined) this.#scheduleExchange(from, this.#nowMs + GAP_MS);
    this.#gapMs = Math.min(this.#gapMs, this.#nowMs + GAP_RETRY_MS);
  }

  #onTimeout(nowMs: number): void {
    if (this.#isPlanStale) this.#planConnections(nowMs);
    if (this.#flushMs <= nowMs) this.#flush();
    if (this.#gapMs <= nowMs) this.#retryGaps(nowMs);
    if (this.#roundMs === undefined || this.#roundMs <= nowMs) this.#round(nowMs);
    this.#exchanges.timeout(nowMs);
    this.#collect(nowMs);
    this.#startExchanges(nowMs);
    this.#collect(nowMs);
    this.#dialer.timeout(nowMs);
  }

  #round(nowMs: number): void {
    const first = this.#roundMs === undefined;
    const roundMs = nowMs < this.#compareOftenUntilMs ? FREQUENT_ROUND_MS : ROUND_MS;
    this.#roundMs = nowMs + roundMs * (1 + (this.#prng.nextFloat() * 2 - 1) * ROUND_JITTER);
    if (first) return;
    this.table.sweep(nowMs);
    this.#quietRounds = roundMs === ROUND_MS ? this.#quietRounds + 1 : 0;
    if (this.#quietRounds > QUIET_ROUNDS && this.#quietRounds % QUIET_ROUNDS !== 0) return;
    const topics = this.table.topics();
    const topic = topics[this.#prng.nextBelow(topics.length)] ?? DIRECTORY;
    const sharing = this.#connectedTo(topic);
    const members = sharing.length > 0 ? sharing : this.#dialer.connected();
    for (const member of this.#pick(this.#dueInRound(members, nowMs), 1))
      this.#scheduleExchange(member, nowMs);
  }

  #dueInRound(members: readonly string[], nowMs: number): readonly string[] {
    const isMetered = (id: string) => this.#members.get(id)?.isMetered === true;
    if (isMetered(this.#self) && nowMs < this.#compareOftenUntilMs) return members;
    const isMeteredDue = isMetered(this.#self) && nowMs >= this.#meteredRoundMs;
    if (isMeteredDue) this.#meteredRoundMs = nowMs + METERED_ROUND_MS;
    return members.filter((id) => isMetered(id) === isMeteredDue);
  }

  #compareOften(nowMs: number): void {
    this.#compareOftenUntilMs = nowMs + FREQUENT_MS;
    this.#roundMs = Math.min(this.#roundMs ?? Number.POSITIVE_INFINITY, nowMs + FREQUENT_ROUND_MS);
  }

  #retryGaps(nowMs: number): void {
    this.#gapMs = Number.POSITIVE_INFINITY;
    if (this.table.pendingCount === 0) return;
    this.#gapMs = nowMs + GAP_RETRY_MS;
    for (const member of this.#pick(this.#dialer.connected(), 1))
      this.#scheduleExchange(member, nowMs);
  }

  #startExchanges(nowMs: number): void {
    for (const [member, dueMs] of this.#due) {
      if (this.#outbound.size >= OUTBOUND_MAX) return;
      if (dueMs > nowMs || this.#outbound.has(member)) continue;
      this.#due.delete(member);
      if (!this.#dialer.isConnected(member)) continue;
      this.#exchangeCount += 1;
      this.#outbound.add(member);
      this.#count('exchanges_started');
      this.#opens.push({ exchange: this.#exchangeCount, member });
      this.#exchanges.open(this.#exchangeCount, member, true, nowMs);
    }
  }

  #collect(nowMs: number): void {
    const { messages, ends } = this.#exchanges.takeReady();
    this.#messages.push(...messages);
    for (const end of ends) {
      this.#ends.push(end);
      this.#count(`exchange_${end.outcome}`);
      if (end.initiator) this.#outbound.delete(end.member);
      if (end.learned) this.#spread(end.member, nowMs);
      if (end.partial && end.initiator) this.#scheduleExchange(end.member, nowMs + REPEAT_MS);
      if (end.outcome === 'closed' && end.initiator)
        this.#scheduleExchange(end.member, nowMs + CLOSED_RETRY_MS);
      if (end.outcome === 'timeout') this.#onExchangeTimeout(end.member);
    }
  }

  /**
   * Closes a connection after consecutive timeouts: a new one works sooner than a stalled one. A
   * single timeout may only mean that the member is busy.
   */
  #onExchangeTimeout(member: string): void {
    const timeouts = (this.#timeouts.get(member) ?? 0) + 1;
    this.#timeouts.set(member, timeouts);
    if (timeouts < TIMEOUTS_MAX) return;
    this.#count('connections_stalled');
    this.#dialer.disconnect(member);
  }

  /**
   * Passes new records on by further exchanges, as a healed partition requires. This ends where
   * they are already known.
   */
  #spread(source: string, nowMs: number): void {
    const others = this.#dialer.connected().filter((id) => id !== source);
    for (const member of this.#pick(others, RUMOR_FANOUT)) {
      this.#scheduleExchange(member, nowMs + this.#prng.nextFloat() * RUMOR_MS);
    }
  }

  #scheduleExchange(member: string, atMs: number): void {
    const dueMs = this.#outbound.has(member) ? Math.max(atMs, this.#nowMs + REPEAT_MS) : atMs;
    this.#due.set(member, Math.min(this.#due.get(member) ?? Number.POSITIVE_INFINITY, dueMs));
  }

  #flushSoon(nowMs: number): void {
    this.#quietRounds = 0;
    this.#flushMs = Math.min(this.#flushMs, nowMs + COALESCE_MS);
  }

  #flush(): void {
    this.#flushMs = Number.POSITIVE_INFINITY;
    for (const topic of this.table.topics()) this.#announce(topic);
  }

  #announce(topic: string): void {
    this.#pendingBytes.delete(topic);
    const delta = this.table.takeAnnouncement(topic);
    if (delta === undefined) return;
    const bytes = delta.events.reduce((sum, event) => sum + eventBytes(event), 0);
    if (bytes > GOSSIP_BYTES_MAX) {
      this.#count('gossip_oversized');
      this.#onUndelivered(topic, this.#nowMs);
      return;
    }
    this.#count('gossip_sent');
    this.#gossip.push(delta);
  }

  #planConnections(nowMs: number): void {
    this.#isPlanStale = false;
    const targets = new Map<string, DialTarget>();
    for (const { state, ...target } of this.#members.values()) {
      const { id } = target;
      if (id === this.#self || !this.#admitted.has(id)) continue;
      if (state === 'alive' || state === 'suspect') targets.set(id, target);
    }
    const topics = this.table
      .topics()
      .filter((topic) => topic !== DIRECTORY)
      .map((topic) => this.table.subscribersOf(topic));
    const hubs = this.#hubs.filter(({ id }) => id !== this.#self && this.#admitted.has(id));
    this.#dialer.plan(targets, topics, nowMs, hubs);
  }

  #connectedTo(topic: string): readonly string[] {
    return this.table.subscribersOf(topic).filter((id) => this.#dialer.isConnected(id));
  }

  #pick(members: readonly string[], count: number): readonly string[] {
    return this.#prng.shuffle([...members]).slice(0, count);
  }

  #count(counter: RecordCounter): void {
    this.#counters.set(counter, (this.#counters.get(counter) ?? 0) + 1);
  }
}
