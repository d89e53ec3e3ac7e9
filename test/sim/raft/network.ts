import type { Prng } from '../../../src/base/prng.ts';
import type { RaftId, RaftMessage } from '../../../src/control/raft/core/types.ts';
import type { Scheduler } from './scheduler.ts';

export interface NetworkConfig {
  /** One-way delay, uniformly distributed. */
  readonly latencyMs: readonly [number, number];
  /** Probability of an additional delay of up to `stragglerMs`. */
  readonly straggler: number;
  readonly stragglerMs: number;
  readonly loss: number;
  readonly duplicate: number;
  /** Like TCP: in order, and a loss drops everything in flight on the link. */
  readonly isOrdered: boolean;
}

interface Dialer {
  /** True if this direction is blocked. */
  isCut: boolean;
  /** Earliest time of the next delivery. */
  clogUntilMs: number;
  lastArrivalMs: number;
  /** Number of the connection. */
  epoch: number;
}

export interface Receiver {
  deliver(message: RaftMessage): void;
  /** Called when the sender's connection is closed. */
  broke(from: RaftId, to: RaftId): void;
}

/** Network between members. Each direction of each pair is a link with its own faults. */
export class Network {
  config: NetworkConfig;
  sent = 0;
  delivered = 0;
  readonly #scheduler: Scheduler;
  readonly #prng: Prng;
  readonly #receiver: Receiver;
  readonly #links = new Map<string, Dialer>();

  constructor(scheduler: Scheduler, prng: Prng, config: NetworkConfig, receiver: Receiver) {
    this.#scheduler = scheduler;
    this.#prng = prng;
    this.config = config;
    this.#receiver = receiver;
  }

  /** The message after encoding and decoding. */
  send(message: RaftMessage): void {
    this.sent += 1;
    const link = this.#link(message.from, message.to);
    const { loss, duplicate, isOrdered } = this.config;
    if (link.isCut) return;
    if (this.#prng.chance(loss)) {
      if (isOrdered) this.break(message.from, message.to);
      return;
    }
    this.#carry(link, message);
    if (!isOrdered && this.#prng.chance(duplicate)) this.#carry(link, message);
  }

  /** Closes the connection, with all messages in flight. */
  break(from: RaftId, to: RaftId): void {
    this.#link(from, to).epoch += 1;
    this.#scheduler.after(this.latencyMs(), () => this.#receiver.broke(from, to));
  }

  cut(from: RaftId, to: RaftId): void {
    this.#link(from, to).isCut = true;
  }

  mend(from: RaftId, to: RaftId): void {
    this.#link(from, to).isCut = false;
  }

  isCut(from: RaftId, to: RaftId): boolean {
    return this.#link(from, to).isCut;
  }

  clog(from: RaftId, to: RaftId, forMs: number): void {
    this.#link(from, to).clogUntilMs = this.#scheduler.nowMs + forMs;
  }

  heal(): void {
    for (const link of this.#links.values()) {
      link.isCut = false;
      link.clogUntilMs = 0;
    }
  }

  latencyMs(): number {
    const { latencyMs, straggler, stragglerMs } = this.config;
    const [min, max] = latencyMs;
    const usualMs = min + this.#prng.nextFloat() * (max - min);
    return this.#prng.chance(straggler) ? usualMs + this.#prng.nextFloat() * stragglerMs : usualMs;
  }

  #carry(link: Dialer, message: RaftMessage): void {
    let atMs = Math.max(this.#scheduler.nowMs, link.clogUntilMs) + this.latencyMs();
    if (this.config.isOrdered) {
      atMs = Math.max(atMs, link.lastArrivalMs);
      link.lastArrivalMs = atMs;
    }
    const { epoch } = link;
    this.#scheduler.at(atMs, () => {
      if (link.isCut || (this.config.isOrdered && link.epoch !== epoch)) return;
      this.delivered += 1;
      this.#receiver.deliver(message);
    });
  }

  #link(from: RaftId, to: RaftId): Dialer {
    const key = `${from} ${to}`;
    let link = this.#links.get(key);
    if (link === undefined) {
      link = { isCut: false, clogUntilMs: 0, lastArrivalMs: 0, epoch: 0 };
      this.#links.set(key, link);
    }
    return link;
  }
}
