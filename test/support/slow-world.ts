import { Prng } from '../../src/base/prng.ts';
import type { Ticket } from '../../src/dataplane/services/balance/backend-set.ts';
import type { BalanceConfig } from '../../src/dataplane/services/balance/config.ts';
import { RESPONSE_TIMEOUT_MS } from '../../src/dataplane/services/balance/config.ts';
import { balancerOf, client, entries } from '../dataplane/services/balance/support.ts';

/** Response time of a backend for a flow that starts at `nowMs`. */
export type Wait = (nowMs: number, prng: Prng) => number;

interface WorldOptions {
  readonly config?: Partial<BalanceConfig>;
  /** New flows per second, over all backends. */
  readonly rate: number;
  readonly seed: number;
}

type Due = { readonly ticket: Ticket; readonly waitedMs: number };

/** Simulates a service with random flows in virtual time. Backends are `task0`, `task1`, … */
export class SlowWorld {
  readonly #waits: readonly Wait[];
  readonly #prng: Prng;
  readonly #rate: number;
  readonly #due = new Map<number, Due[]>();
  readonly balancer;
  readonly flows: number[];
  readonly lastMs: number[];
  readonly ejectedAtMs: (number | undefined)[];
  #nowMs = 0;
  #nextMs = 0;

  constructor(waits: readonly Wait[], { config = {}, rate, seed }: WorldOptions) {
    this.#waits = waits;
    this.#prng = new Prng(seed);
    this.#rate = rate;
    this.balancer = balancerOf(config, entries(waits.length), seed);
    this.flows = waits.map(() => 0);
    this.lastMs = waits.map(() => Number.NEGATIVE_INFINITY);
    this.ejectedAtMs = waits.map(() => undefined);
  }

  get ejected(): number[] {
    return this.#waits.flatMap((_, i) => (this.balancer.isEjected(`task${i}`) ? [i] : []));
  }

  /** Backends that have been ejected at any time. */
  get everEjected(): number[] {
    return this.ejectedAtMs.flatMap((atMs, i) => (atMs === undefined ? [] : [i]));
  }

  run(untilMs: number): this {
    for (; this.#nowMs < untilMs; this.#nowMs += 1) {
      const due = this.#due.get(this.#nowMs);
      if (due !== undefined) this.#answer(due);
      this.#due.delete(this.#nowMs);
      for (; this.#nextMs <= this.#nowMs; this.#nextMs += this.#gapMs()) this.#begin();
    }
    return this;
  }

  #gapMs(): number {
    return (-Math.log(1 - this.#prng.nextFloat()) * 1000) / this.#rate;
  }

  #begin(): void {
    const { balancer } = this;
    const ticket = balancer.choose(client(this.#prng.nextBelow(1000)), 0, this.#nowMs);
    const index = Number(balancer.keyOf(ticket)?.slice(4));
    const waitedMs = Math.max(1, Math.round((this.#waits[index] as Wait)(this.#nowMs, this.#prng)));
    this.flows[index] = (this.flows[index] as number) + 1;
    this.lastMs[index] = this.#nowMs;
    if (waitedMs > RESPONSE_TIMEOUT_MS)
      this.#at(this.#nowMs + RESPONSE_TIMEOUT_MS, { ticket, waitedMs: Infinity });
    this.#at(this.#nowMs + waitedMs, { ticket, waitedMs });
  }

  #at(ms: number, due: Due): void {
    const others = this.#due.get(ms);
    if (others === undefined) this.#due.set(ms, [due]);
    else others.push(due);
  }

  #answer(due: readonly Due[]): void {
    for (const { ticket, waitedMs } of due) {
      if (waitedMs === Infinity) this.balancer.timedOut(ticket, this.#nowMs);
      else if (waitedMs <= RESPONSE_TIMEOUT_MS)
        this.balancer.succeeded(ticket, this.#nowMs, waitedMs);
      if (waitedMs !== Infinity) this.balancer.ended(ticket);
      const index = Number(this.balancer.keyOf(ticket)?.slice(4));
      if (this.balancer.isEjected(`task${index}`)) this.ejectedAtMs[index] ??= this.#nowMs;
    }
  }
}
