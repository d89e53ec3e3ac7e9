import type { MemberEndpoint } from '../wire/endpoint.ts';
import {
  type Packet,
  packetHeaderBytes,
  type SwimMessage,
  swimMessageBytes,
} from '../wire/packet.ts';
import type { Incarnation, MemberId, MemberUpdate } from '../wire/update.ts';
import type { BroadcastQueue } from './broadcast-queue.ts';
import type { GossipRoute } from './reachability.ts';

/** This member. */
export interface Self {
  readonly id: MemberId;
  endpoint: MemberEndpoint;
  incarnation: Incarnation;
}

export interface Send {
  readonly to: GossipRoute;
  readonly packet: Packet;
}

/** A TCP probe. Its result is an input with the same `id`. */
export interface Connect {
  readonly id: number;
  readonly endpoint: MemberEndpoint;
  readonly timeoutMs: number;
}

/** Collects outgoing packets and fills each with piggybacked updates. */
export class SwimOutbox {
  readonly #self: Self;
  readonly #queue: BroadcastQueue;
  readonly #payloadBytesMax: number;
  readonly #sends: Send[] = [];
  readonly #connects: Connect[] = [];
  /** Transmissions per update; depends on the number of members. */
  retransmitLimit = 1;

  /** @param payloadBytesMax Largest packet before encryption. */
  constructor(self: Self, queue: BroadcastQueue, payloadBytesMax: number) {
    this.#self = self;
    this.#queue = queue;
    this.#payloadBytesMax = payloadBytesMax;
  }

  /** `messages` must fit into one packet. */
  send(to: GossipRoute, messages: readonly SwimMessage[]): void {
    this.sendCopies([to], messages);
  }

  /** Sends one packet by several routes to the same member. */
  sendCopies(routes: readonly GossipRoute[], messages: readonly SwimMessage[]): void {
    let bytes = packetHeaderBytes(this.#self.id);
    for (const message of messages) bytes += swimMessageBytes(message);
    const updates = this.#queue.take(
      this.#payloadBytesMax - bytes,
      (update) => swimMessageBytes({ kind: 'update', update }),
      this.retransmitLimit,
    );
    if (messages.length === 0 && updates.length === 0) return;
    for (const to of routes) this.sendBare(to, [...messages, ...updates.map(updateMessage)]);
  }

  /** Without piggybacked updates, for a route that is unlikely to work. */
  sendBare(to: GossipRoute, messages: readonly SwimMessage[]): void {
    const { id, incarnation } = this.#self;
    this.#sends.push({ to, packet: { from: id, incarnation, messages } });
  }

  /**
   * Sends updates to one member. They do not count as transmissions of a broadcast.
   *
   * @returns Number of packets. Updates beyond `packetsMax` packets are not sent.
   */
  sendUpdates(to: GossipRoute, updates: Iterable<MemberUpdate>, packetsMax: number): number {
    const headerBytes = packetHeaderBytes(this.#self.id);
    let packets = 0;
    let messages: SwimMessage[] = [];
    let bytes = headerBytes;
    for (const update of updates) {
      const message = updateMessage(update);
      const needed = swimMessageBytes(message);
      if (bytes + needed > this.#payloadBytesMax) {
        this.sendBare(to, messages);
        packets += 1;
        if (packets >= packetsMax) return packets;
        messages = [];
        bytes = headerBytes;
      }
      messages.push(message);
      bytes += needed;
    }
    if (messages.length === 0) return packets;
    this.sendBare(to, messages);
    return packets + 1;
  }

  connect(connect: Connect): void {
    this.#connects.push(connect);
  }

  take(): { readonly sends: readonly Send[]; readonly connects: readonly Connect[] } {
    return { sends: this.#sends.splice(0), connects: this.#connects.splice(0) };
  }
}

export function updateMessage(update: MemberUpdate): SwimMessage {
  return { kind: 'update', update };
}
