import { PROFILES, type SwimConfig } from '../../../src/gossip/core/config.ts';
import { type SwimInput, SwimMembership } from '../../../src/gossip/core/membership.ts';
import { updateMessage } from '../../../src/gossip/core/outbox.ts';
import type { ConnectResult } from '../../../src/gossip/core/probe.ts';
import type { SwimMessage } from '../../../src/gossip/wire/packet.ts';
import { SteadyPrng, TimedBench } from './bench.ts';
import { at, id, packet, showUpdate, update, Wiretap } from './swim-notation.ts';
import { NEVER_MS } from './swim-parts.ts';

/** No probes and no pings to failed members, and one digest per sync. Without probes, a suspicion has no timeout. */
const QUIET = {
  probeIntervalMs: NEVER_MS,
  watchIntervalMs: NEVER_MS,
  reconnectFastIntervalMs: NEVER_MS,
  syncRoundsMax: 1,
};

/** Switches regular probes on, and with them the timeouts of suspicions. */
export const PROBING = { probeIntervalMs: PROFILES.lan.probeIntervalMs };

/** Matches the lines that report a change, such as `0 ann suspect 0 by ed (was alive)`. */
export const CHANGES = /\)$/;

/** Drives the membership of `me`. It learns the other members from the first one, and has nothing left to gossip. */
export class MembershipBench extends TimedBench {
  readonly core: SwimMembership;
  readonly prng = new SteadyPrng();
  readonly wire = new Wiretap();
  /** These members acknowledge direct pings immediately. */
  readonly answering = new Set<string>();
  indirect: ReadonlySet<string> = new Set();
  hasLeft = false;
  readonly #informant: string;

  /** @param members Updates, or names of members that are alive. */
  constructor(members: readonly string[], config: Partial<SwimConfig> = {}) {
    super();
    const self = { id: id('me'), endpoint: at('me') };
    const whole = { ...PROFILES.lan, ...QUIET, ...config };
    this.core = new SwimMembership(whole, self, 1200, this.prng);
    this.#informant = members[0] ?? 'ed';
    if (members.length === 0) return;
    this.hear(...members.map((text) => (text.includes(' ') ? text : `${text} alive 0`)));
    this.takeBroadcasts();
  }

  protected deadlineMs(): number | undefined {
    return this.core.nextDeadlineMs();
  }

  fireTimer(): void {
    this.#step({ kind: 'timeout' });
  }

  give(input: SwimInput): string[] {
    this.#step(input);
    return this.take();
  }

  receive(from: string, messages: SwimMessage[] = [], incarnation = 0, source = from): string[] {
    return this.give({
      kind: 'packet',
      source: at(source),
      packet: packet(from, messages, incarnation),
    });
  }

  /** Delivers updates from the first member. */
  hear(...updates: string[]): string[] {
    return this.receive(this.#informant, updates.map(update).map(updateMessage));
  }

  ack(from: string, start = `${from}: ping`): string[] {
    return this.receive(from, [{ kind: 'ack', seq: this.wire.seqOf(start) }]);
  }

  endConnect(member: string, result: ConnectResult): string[] {
    return this.give({ kind: 'connect', id: this.wire.seqOf(`connect ${member}`), result });
  }

  meter(...members: string[]): this {
    this.give({ kind: 'metered', members: new Set(members) });
    return this;
  }

  /** Lets a member answer a ping, by the direct route or only through its stream. */
  reach(member: string, by: 'udp' | 'stream'): this {
    this.give({ kind: 'verify', member: id(member) });
    this.ack(member, by === 'udp' ? `${member}: ping` : `stream to ${member}`);
    return this;
  }

  stateOf(member: string): string | undefined {
    const known = this.core.updates().find((one) => one.member === member);
    return known && showUpdate(known);
  }

  /** Empties the broadcast queue through the acks of pings. @returns The updates that it held. */
  takeBroadcasts(): string[] {
    const updates = new Set<string>();
    for (let left = 1000; left > 0 && this.core.broadcastsQueued > 0; left--)
      for (const line of this.receive(this.#informant, [
        { kind: 'ping', seq: 0, target: undefined },
      ]))
        for (const text of line.split(', ').slice(1)) updates.add(text);
    return [...updates].sort();
  }

  #step(input: SwimInput): void {
    this.core.step(input, this.nowMs);
    const ready = this.core.takeReady();
    this.indirect = ready.indirect;
    this.hasLeft = ready.hasLeft;
    this.log([
      ...this.wire.show(ready),
      ...ready.roundTrips.map(({ member, rttMs }) => `${member} is ${rttMs} ms away`),
      ...ready.changes.map(
        ({ update, from, forgotten }) =>
          `${showUpdate(update)} (was ${from ?? 'unknown'}${forgotten ? ', forgotten' : ''})`,
      ),
    ]);
    for (const { to, packet: sent } of ready.sends) {
      const [ping] = sent.messages;
      if (ping?.kind !== 'ping' || !this.answering.has(to.address)) continue;
      const ack = packet(to.address, [{ kind: 'ack', seq: ping.seq }]);
      this.#step({ kind: 'packet', source: to, packet: ack });
    }
  }
}
