import {
  RecordCore,
  type RecordCounter,
  type RecordInput,
  type RecordMember,
} from '../../../src/gossip/core/record-core.ts';
import {
  type Delta,
  DIRECTORY,
  encodeSubscription,
} from '../../../src/gossip/wire/record-delta.ts';
import type { ExchangeMessage } from '../../../src/gossip/wire/record-exchange.ts';
import { sha256 } from '../../sim/records-world.ts';
import { TimedBench } from './bench.ts';
import { member, showRoundMessage } from './rounds-bench.ts';

export const NET = 'net';

/** The writes after `from` up to `to`, each to a key of its own. */
export function deltaOf(owner: string, from: number, to: number, more: Partial<Delta> = {}): Delta {
  const events = Array.from({ length: to - from }, (_, i) => {
    return { key: `k${from + i + 1}`, seq: from + i + 1, value: Uint8Array.of(1) };
  });
  return { topic: NET, owner, epoch: 10, from, to, events, ...more };
}

/** The whole directory of an owner. A higher `version` replaces a lower one. */
export function directoryOf(owner: string, topics: readonly string[], { version = 1 } = {}): Delta {
  const value = encodeSubscription({ epoch: 10, active: true });
  const events = topics.map((key, i) => ({ key, seq: i + 1, value }));
  return { topic: DIRECTORY, owner, epoch: version, from: 0, to: topics.length, events };
}

/** Drives the record core of member `a`. */
export class RecordBench extends TimedBench {
  readonly core: RecordCore;
  /** Whether peers immediately end each exchange, as if their tables were equal. */
  isAnswering = true;
  readonly #exchangeWith = new Map<string, number>();
  readonly #roundTo = new Map<string, number>();
  #question = 0;

  constructor(seed = 1) {
    super();
    this.core = new RecordCore({ self: 'a', epoch: 5000, seed, hash: sha256 });
  }

  /** Returns a member that has been subscribed to `NET` and connected to these subscribers for ten seconds. */
  static settled(peers: readonly string[], seed?: number): RecordBench {
    const bench = new RecordBench(seed);
    bench.give({ kind: 'subscribe', topic: NET });
    bench.setMembers(...peers);
    for (const id of peers) bench.connect(id, [NET]);
    bench.until(10_000);
    return bench;
  }

  protected deadlineMs(): number | undefined {
    return this.core.nextDeadlineMs();
  }

  fireTimer(): void {
    this.#step({ kind: 'timeout' });
  }

  give(...inputs: RecordInput[]): string[] {
    for (const input of inputs) this.#step(input);
    return this.take();
  }

  /** Gives the inputs, and then waits. @returns The matching lines, with times relative to the start. */
  after(inputs: readonly RecordInput[], forMs: number, pattern: RegExp): string[] {
    const startMs = this.nowMs;
    for (const input of inputs) this.#step(input);
    return this.until(startMs + forMs, pattern).map((line) =>
      line.replace(/^\d+/, (atMs) => `+${Number(atMs) - Math.round(startMs)}`),
    );
  }

  /** Admits these members and this one, and lists them. */
  setMembers(...members: readonly (string | RecordMember)[]): string[] {
    const all = ['a', ...members].map((one) => (typeof one === 'string' ? member(one) : one));
    const ids = new Set(all.map(({ id }) => id));
    return this.give({ kind: 'admitted', ids }, { kind: 'members', members: all });
  }

  connect(id: string, topics: readonly string[]): string[] {
    const delta = directoryOf(id, topics);
    return this.give({ kind: 'gossip', delta }, { kind: 'connected', member: id, outbound: false });
  }

  /** Returns the input for a message in the last exchange that this member opened with `id`. */
  reply(id: string, message: ExchangeMessage | 'closed'): RecordInput {
    const exchange = this.#exchangeWith.get(id) ?? 0;
    if (message === 'closed') return { kind: 'exchange_closed', exchange };
    return { kind: 'exchange_message', exchange, message };
  }

  /** Returns the input for a successful report on the last round that was sent to `id`. */
  report(id: string): RecordInput {
    const runs = [{ first: 0, count: 1, verdict: 'answered', lacking: [] }] as const;
    const round = this.#roundTo.get(id) ?? 0;
    return { kind: 'round_message', member: id, message: { kind: 'report', round, runs } };
  }

  answer(...facts: string[]): string[] {
    return this.give({ kind: 'answer', question: this.#question, facts });
  }

  counted(counter: RecordCounter): number {
    return this.core.counters.get(counter) ?? 0;
  }

  #step(input: RecordInput): void {
    this.core.step(input, this.nowMs);
    const ready = this.core.takeReady();
    for (const { member, exchange } of ready.opens) this.#exchangeWith.set(member, exchange);
    for (const { member, message } of ready.sends)
      if (message.kind === 'request') this.#roundTo.set(member, message.round);
    this.#question = ready.questions.at(-1)?.question ?? this.#question;
    this.log([
      ...ready.subscribe.map((topic) => `subscribe ${topic || 'directory'}`),
      ...ready.unsubscribe.map((topic) => `unsubscribe ${topic}`),
      ...ready.disconnects.map((id) => `disconnect ${id}`),
      ...ready.dials.map(({ id }) => `dial ${id}`),
      ...ready.sends.map(({ member, message }) => `${member}: ${showRoundMessage(message)}`),
      ...ready.gossip.map(({ topic, from, to }) => `gossip ${topic || 'directory'} ${from}-${to}`),
      ...ready.opens.map(({ member }) => `open ${member}`),
      ...ready.messages.map(({ exchange, message }) => `exchange ${exchange}: ${message.kind}`),
      ...ready.ends.map(({ member, outcome }) => `end ${member} ${outcome}`),
      ...ready.changed.map(({ topic, owners }) => `changed ${topic} of ${owners}`),
      ...ready.questions.map(({ origin, facts }) => `question of ${origin}: ${facts}`),
      ...ready.results.map(({ kind }) => `result ${kind}`),
    ]);
    if (!this.isAnswering) return;
    for (const { member } of ready.opens)
      this.#step(this.reply(member, { kind: 'vectors', topics: [], partial: false }));
  }
}
