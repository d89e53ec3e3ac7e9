import { BroadcastQueue } from '../../../src/gossip/core/broadcast-queue.ts';
import { PROFILES, type SwimConfig } from '../../../src/gossip/core/config.ts';
import { Awareness, Suspicion } from '../../../src/gossip/core/lifeguard.ts';
import { type KnownMember, MemberTable } from '../../../src/gossip/core/member-table.ts';
import { type Self, SwimOutbox } from '../../../src/gossip/core/outbox.ts';
import { type ConnectResult, type ProbeFailure, Prober } from '../../../src/gossip/core/probe.ts';
import type { Incarnation } from '../../../src/gossip/wire/update.ts';
import { SteadyPrng, TimedBench } from './bench.ts';
import { at, id, packet, showSend, update, Wiretap } from './swim-notation.ts';

/** An interval that switches a periodic activity off. */
export const NEVER_MS = 1e12;

/** The state that the parts of `SwimMembership` share. */
export class SwimParts {
  readonly self: Self = { id: id('me'), endpoint: at('me'), incarnation: 0 as Incarnation };
  readonly table = new MemberTable();
  readonly queue = new BroadcastQueue();
  readonly awareness = new Awareness(8);
  readonly prng = new SteadyPrng();
  readonly out: SwimOutbox;

  constructor(members: readonly string[] = [], payloadBytesMax = 1200) {
    this.out = new SwimOutbox(this.self, this.queue, payloadBytesMax);
    for (const member of members) this.set(member);
  }

  /** @param text An update, or the name of a member that is alive. */
  set(text: string): KnownMember {
    const one = update(text.includes(' ') ? text : `${text} alive 0`);
    const suspicion = one.state === 'suspect' ? new Suspicion(PROFILES.lan, 9, 0) : undefined;
    const isInactive = one.state === 'dead' || one.state === 'left';
    return this.table.set(one, suspicion, isInactive ? 0 : undefined);
  }

  get(name: string): KnownMember {
    return this.table.get(id(name))!;
  }

  makeDirect(...names: string[]): void {
    for (const name of names) this.get(name).reachability.onAck(false);
  }

  makeIndirect(name: string): void {
    const { reachability } = this.get(name);
    reachability.tryDetours();
    reachability.onAck(true);
  }

  makeDistant(name: string, rttMs: number): void {
    for (let i = 0; i < 2; i++) this.get(name).reachability.onRoundTrip(rttMs);
  }

  sent(): string[] {
    return this.out.take().sends.map(showSend);
  }
}

/** A prober whose first probe starts at 500 ms. The ring watch is off unless `config` sets its interval. */
export class ProberBench extends TimedBench {
  readonly parts = new SwimParts();
  readonly wire = new Wiretap();
  readonly prober: Prober;

  constructor(members: readonly string[], config: Partial<SwimConfig> = {}) {
    super();
    const { self, table, out, awareness, prng } = this.parts;
    const whole = { ...PROFILES.lan, watchIntervalMs: NEVER_MS, ...config };
    this.prober = new Prober(whole, self, table, out, awareness, prng);
    this.prober.wake(0);
    for (const member of members) this.prober.add(this.parts.set(member).update.member, 0);
  }

  protected deadlineMs(): number {
    return this.prober.nextDeadlineMs();
  }

  fireTimer(): void {
    this.#collect(this.prober.onTimeout(this.nowMs));
  }

  override take(pattern?: RegExp): string[] {
    this.#collect([]);
    return super.take(pattern);
  }

  /** Acknowledges the last packet whose line starts with `start`. */
  ack(from: string, start = `${from}: ping`) {
    const seq = this.wire.seqOf(start);
    const roundTrip = this.prober.onAck(seq, id(from), this.nowMs);
    this.prober.onPacket(packet(from, [{ kind: 'ack', seq }]), this.nowMs);
    return roundTrip;
  }

  endConnect(member: string, result: ConnectResult) {
    return this.prober.onConnect(this.wire.seqOf(`connect ${member}`), result);
  }

  check(member: string, connectNow = false): string[] {
    this.prober.check(this.parts.get(member), connectNow, this.nowMs);
    return this.take();
  }

  /** Like `until`, but acknowledges each ping immediately. */
  answerUntil(untilMs: number): string[] {
    const lines: string[] = [];
    while (this.nowMs < untilMs)
      for (const line of this.until(Math.min(untilMs, this.deadlineMs()))) {
        lines.push(line);
        const [, target] = /^\d+ (\w+): ping /.exec(line) ?? [];
        if (target !== undefined) this.ack(target);
      }
    return lines;
  }

  #collect(failures: readonly ProbeFailure[]): void {
    this.log([
      ...this.wire.show(this.parts.out.take()),
      ...failures.map(({ member, evidence }) => `${member} ${evidence ?? 'failed'}`),
    ]);
  }
}
