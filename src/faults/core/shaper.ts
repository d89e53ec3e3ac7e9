import type { Prng } from '../../base/prng.ts';
import type { Effect, LocalPart } from '../wire/messages.ts';
import type { Destination } from '../wire/packet.ts';
import { Classifier } from './classifier.ts';

/** Further packets are dropped. 1 Gbit/s with a delay of 400 ms fits. */
export const QUEUE_BYTES_MAX = 64 << 20;
/** Counted for each queued packet beside its bytes. */
const ENTRY_BYTES = 256;
/** The buffer in front of a rate limit holds this time, or these bytes on a slow link. */
const BUFFER = { ms: 100, bytesMin: 16_384 };
/** A packet that no other overtakes is sent after this time. */
const REORDER_MS_MAX = 100;

/** The effects apply in the order of a real link: the bottleneck comes first, and a lost packet has used it. */
const ORDER: readonly Effect['kind'][] = ['reset', 'rate', 'loss', 'duplicate', 'delay', 'reorder'];

interface Queued<Packet> {
  readonly packet: Packet;
  readonly bytes: number;
  /** 0 once sent. */
  copies: number;
}

/** One fault towards one peer. */
interface Lane<Packet> {
  readonly faultId: string;
  readonly effect: Effect;
  /** When the rate limit has sent its buffer. */
  idleAtMs: number;
  /** Packets that wait to be overtaken. */
  held: Queued<Packet>[];
}

/** Drops, delays, repeats and reorders packets, and counts those whose fate a fault has changed. */
export class Shaper<Packet> {
  readonly #prng: Prng;
  readonly #send: (packet: Packet) => void;
  #lanes = new Map<string, Lane<Packet>>();
  readonly #count: (faultId: string, packet: Packet) => void;
  #classifier = new Classifier<Lane<Packet>>();
  /** By the millisecond in which they are due. */
  readonly #queue = new Map<number, Queued<Packet>[]>();
  #firstDueMs = Infinity;
  #queuedBytes = 0;

  constructor(
    prng: Prng,
    send: (packet: Packet) => void,
    count: (faultId: string, packet: Packet) => void = () => {},
  ) {
    this.#count = count;
    this.#prng = prng;
    this.#send = send;
  }

  /** @param parts Those in effect. */
  update(parts: readonly LocalPart[]): void {
    const before = this.#lanes;
    this.#lanes = new Map();
    this.#classifier = new Classifier();
    const rank = ({ fault }: LocalPart) => ORDER.indexOf(fault.effect.kind);
    for (const { fault, targets } of [...parts].sort((a, b) => rank(a) - rank(b))) {
      for (const target of targets) {
        const key = `${fault.id} ${target.scope} ${target.peer}`;
        const lane = this.#lanes.getOrInsertComputed(
          key,
          () =>
            before.get(key) ?? { faultId: fault.id, effect: fault.effect, idleAtMs: 0, held: [] },
        );
        this.#classifier.add(target, lane);
      }
    }
  }

  /** Whether the fault applies to packets with this destination. */
  affects(faultId: string, to: Destination): boolean {
    return this.#classifier.find(to).some((lane) => lane.faultId === faultId);
  }

  /** @param bytes Size of the IP packet. @returns `reset` if the caller must abort the packet's connection. */
  push(packet: Packet, bytes: number, to: Destination, nowMs: number): 'reset' | undefined {
    const lanes = this.#classifier.find(to);
    // Overlapping partitions all count the packet, because each alone would have dropped it.
    const cuts = lanes.filter(({ effect }) => !ORDER.includes(effect.kind));
    for (const { faultId } of cuts) this.#count(faultId, packet);
    if (cuts.length > 0) return;
    let dueMs = nowMs;
    let copies = 1;
    let reordering: Lane<Packet> | undefined;
    let isHeld = false;
    for (const lane of lanes) {
      const { effect, faultId } = lane;
      if (effect.kind === 'reorder') reordering = lane;
      if ('share' in effect && !this.#prng.chance(effect.share)) continue;
      if (effect.kind === 'reset' && to.tcpAt === undefined) continue;
      this.#count(faultId, packet);
      if (effect.kind === 'reset') return 'reset';
      if (effect.kind === 'rate') {
        const msPerByte = 8000 / effect.bitsPerSecond;
        if (lane.idleAtMs - dueMs > Math.max(BUFFER.ms, BUFFER.bytesMin * msPerByte)) return;
        lane.idleAtMs = Math.max(lane.idleAtMs, dueMs) + bytes * msPerByte;
        dueMs = lane.idleAtMs;
      } else if (effect.kind === 'delay')
        dueMs += effect.ms + (2 * this.#prng.nextFloat() - 1) * effect.jitterMs;
      else if (effect.kind === 'duplicate') copies++;
      else if (effect.kind === 'reorder') isHeld = true;
      else return;
    }
    const queued = { packet, bytes: bytes + ENTRY_BYTES, copies };
    if (this.#queuedBytes + queued.bytes > QUEUE_BYTES_MAX) return;
    this.#queuedBytes += queued.bytes;
    this.#enqueue(queued, isHeld ? dueMs + REORDER_MS_MAX : dueMs);
    if (reordering === undefined) return;
    while (reordering.held[0]?.copies === 0) reordering.held.shift();
    if (isHeld) reordering.held.push(queued);
    else for (const held of reordering.held.splice(0)) this.#enqueue(held, dueMs);
    return undefined;
  }

  /** Sends the packets that are due; all for an infinite time. */
  advance(nowMs: number): void {
    for (; this.#queue.size > 0; this.#firstDueMs++) {
      const due = this.#queue.get(this.#firstDueMs);
      if (due === undefined) continue;
      if (this.#firstDueMs > nowMs) return;
      this.#queue.delete(this.#firstDueMs);
      for (const queued of due) {
        if (queued.copies > 0) this.#queuedBytes -= queued.bytes;
        for (; queued.copies > 0; queued.copies--) this.#send(queued.packet);
      }
    }
    this.#firstDueMs = Infinity;
  }

  /** Infinite while no packet waits. */
  nextDeadlineMs(): number {
    return this.#firstDueMs;
  }

  #enqueue(queued: Queued<Packet>, atMs: number): void {
    // Rounded down, because timers are late by half a millisecond on average.
    const dueMs = Math.floor(atMs);
    this.#queue.getOrInsertComputed(dueMs, () => []).push(queued);
    this.#firstDueMs = Math.min(this.#firstDueMs, dueMs);
  }
}
