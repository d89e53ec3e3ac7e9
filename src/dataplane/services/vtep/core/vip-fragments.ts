import type { PacketBatch } from '../../../core/batch.ts';
import { mixHash } from '../../../core/hash.ts';
import type { CounterWriter } from '../../../overlay/core/counters.ts';
import { EarlyFragments } from '../../early-fragments.ts';
import { BACKEND, CLIENT, type FlowTable } from './flow-table.ts';
import type { VipPacket } from './vip-packet.ts';

/** Fragmented packets tracked at a time. A power of 2. */
const FRAGMENTED_MAX = 1024;
/** Linux keeps an incomplete packet equally long: see ipfrag_time in ip(7). */
const FRAGMENT_MS = 30_000;
/** `find` returns this if the first fragment has not passed. */
export const UNSEEN = -2;
const NO_FRAMES: readonly Buffer[] = [];

/** Finds the flow of later fragments, which carry no ports, and keeps those that come before their first. */
export class VipFragments {
  readonly #packet: VipPacket;
  readonly #flows: FlowTable;
  // A direct-mapped cache from packets to their flows, or to -1, in which a newer packet replaces an older one.
  readonly #keys = new Int32Array(FRAGMENTED_MAX * 4);
  readonly #flowOf = new Int32Array(FRAGMENTED_MAX);
  readonly #untilMs = new Float64Array(FRAGMENTED_MAX);
  readonly #early: EarlyFragments<boolean>;
  /** What the fragments of the current packet have in common: scope, source, destination and identification. */
  readonly #key = new Int32Array(4);

  constructor(packet: VipPacket, flows: FlowTable, counters: CounterWriter) {
    this.#packet = packet;
    this.#flows = flows;
    this.#early = new EarlyFragments((_, isUp) => {
      if (isUp) counters.drop('vip_fragment');
    });
  }

  expire(nowMs: number): void {
    if (!this.#early.isEmpty) this.#early.expire(nowMs);
  }

  /** The flow of the current packet, a later fragment; -1 if it has none; `UNSEEN` before its first fragment. */
  find(slot: number, isUp: boolean, nowMs: number): number {
    const { source } = this.#packet;
    const entry = this.#findEntry(slot, isUp);
    for (let i = 0; i < 4; i++) if (this.#keys[entry * 4 + i] !== this.#key[i]) return UNSEEN;
    if ((this.#untilMs[entry] as number) <= nowMs) return UNSEEN;
    const flow = this.#flowOf[entry] as number;
    if (flow < 0) return flow;
    // The entry may have been reused for another flow.
    if (this.#flows.state[flow] === 0) return -1;
    return this.#flows.word(flow, (isUp ? CLIENT : BACKEND) + 3) === source[3] ? flow : -1;
  }

  /** Keeps a copy of the frame at `offset`, for which `find` has just returned `UNSEEN`. */
  hold(batch: PacketBatch, offset: number, isUp: boolean, nowMs: number): void {
    this.#early.hold(this.#name(), isUp, batch.arena.subarray(offset, this.#packet.end), nowMs);
  }

  /** Remembers the flow, or -1, of the current packet, a first fragment. @returns The frames that have waited for it. */
  remember(slot: number, isUp: boolean, flow: number, nowMs: number): readonly Buffer[] {
    const entry = this.#findEntry(slot, isUp);
    for (let i = 0; i < 4; i++) this.#keys[entry * 4 + i] = this.#key[i] as number;
    this.#flowOf[entry] = flow;
    this.#untilMs[entry] = nowMs + FRAGMENT_MS;
    return this.#early.isEmpty ? NO_FRAMES : this.#early.take(this.#name());
  }

  /** Sets `#key`, and returns its place in the cache. */
  #findEntry(slot: number, isUp: boolean): number {
    const { source, destination, protocol, identification } = this.#packet;
    const key = this.#key;
    key[0] = (slot << 9) | (protocol << 1) | (isUp ? 1 : 0);
    key[1] = mixWords(source);
    key[2] = mixWords(destination);
    key[3] = identification;
    const hash = mixHash(mixHash(mixHash(key[0], key[1]), key[2]), identification);
    return ((hash ^ (hash >>> 15)) >>> 0) & (FRAGMENTED_MAX - 1);
  }

  #name(): string {
    const { source, destination, identification } = this.#packet;
    return `${this.#key[0]} ${source} ${destination} ${identification}`;
  }
}

function mixWords(words: Int32Array): number {
  let hash = 0;
  for (let i = 0; i < 4; i++) hash = mixHash(hash, words[i] as number);
  return hash | 0;
}
