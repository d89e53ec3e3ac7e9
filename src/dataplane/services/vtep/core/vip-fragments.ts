import type { PacketBatch } from '../../../core/batch.js';
import { mixHash } from '../../../core/hash.js';
import type { CounterWriter } from '../../../overlay/core/counters.js';
import { EarlyFragments } from '../../early-fragments.js';
import { BACKEND, CLIENT, type FlowTable, FragmentTable } from './flow-table.js';
import type { VipPacket } from './vip-packet.js';

const NO_FRAMES: readonly Buffer[] = [];

/** Finds the flow of later fragments, which carry no ports, and keeps those that come before their first. */
export class VipFragments {
  readonly #packet: VipPacket;
  readonly #flows: FlowTable;
  readonly #firsts = new FragmentTable();
  readonly #early: EarlyFragments<boolean>;
  // What the fragments of the current packet have in common.
  #scope = 0;
  #from = 0;
  #to = 0;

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
    const { source, identification } = this.#packet;
    this.#read(slot, isUp);
    const flow = this.#firsts.get(this.#scope, this.#from, this.#to, identification, nowMs);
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
    this.#read(slot, isUp);
    this.#firsts.set(this.#scope, this.#from, this.#to, this.#packet.identification, flow, nowMs);
    return this.#early.isEmpty ? NO_FRAMES : this.#early.take(this.#name());
  }

  #read(slot: number, isUp: boolean): void {
    const { source, destination, protocol } = this.#packet;
    this.#scope = (slot << 9) | (protocol << 1) | (isUp ? 1 : 0);
    this.#from = hashAddress(source);
    this.#to = hashAddress(destination);
  }

  #name(): string {
    const { source, destination, identification } = this.#packet;
    return `${this.#scope} ${source} ${destination} ${identification}`;
  }
}

function hashAddress(words: Int32Array): number {
  let hash = 0;
  for (let i = 0; i < 4; i++) hash = mixHash(hash, words[i] as number);
  return hash | 0;
}
