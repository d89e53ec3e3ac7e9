import { assert } from '../../../base/assert.ts';
import { copiesDscp } from '../../../model/dscp.ts';
import { TokenBucket } from '../../core/token-bucket.ts';
import { type Mac, macHigh, macLow, macOf } from '../../wire/ethernet.ts';
import {
  type AddressWords,
  type FdbSet,
  PORT_INDEXES_MAX,
  type PortSet,
  type SegmentSet,
  type TablesUpdate,
  VTEP_INDEXES_MAX,
  type VtepSet,
} from './diff.ts';
import { FloodLimiter, type FloodLimits } from './flood-limiter.ts';
import {
  FDB_ENTRIES_MAX,
  NEIGHBORS_MAX,
  OWN_ADDRESSES_MAX,
  PORTS_MAX,
  SEGMENTS_MAX,
  VTEPS_MAX,
} from './tables.ts';
import { ABSENT, WordTable } from './word-table.ts';

/** Rate limits of one segment. */
export interface SegmentLimits extends FloodLimits {
  /** Generated ICMP errors. */
  readonly icmpPerSecond: number;
  readonly icmpBurst: number;
}

export interface SegmentState {
  readonly slot: number;
  readonly vni: number;
  floodLimiter: FloodLimiter;
  readonly icmpBucket: TokenBucket;
  mtuBytes: number;
  isIngress: boolean;
  isEncrypted: boolean;
  isSwitching: boolean;
  copiesDscp: boolean;
  multicastMbit: number | undefined;
  /** Services with virtual addresses; if 0, the VIP code is skipped. */
  vipCount: number;
  /** VTEP indexes. */
  floodList: Int32Array;
  /** Port indexes. */
  ports: Int32Array;
}

/** Senders over all segments; a VTEP counts once per segment. */
const SENDERS_MAX = VTEPS_MAX * 16;

/**
 * Tables of the packet thread: segments, FDB, neighbours, senders and ports. `apply` changes them
 * between batches; look-ups allocate nothing.
 */
export class SegmentTable {
  readonly #limits: SegmentLimits;
  readonly #slots: (SegmentState | undefined)[] = [];
  readonly #slotOfVni: WordTable;
  readonly #fdb: WordTable;
  /** The key is the MAC. */
  readonly #identities: WordTable;
  /** The locations of local ports, by identity MAC. */
  readonly #localIdentities: WordTable;
  readonly #neighbors: WordTable;
  readonly #senders: WordTable;
  #own: WordTable;
  readonly #seed: number;
  readonly #vtepWords = new Int32Array(VTEP_INDEXES_MAX * 4);

  readonly portSegment: (SegmentState | undefined)[] = new Array<undefined>(PORT_INDEXES_MAX);
  readonly portMacHigh = new Uint16Array(PORT_INDEXES_MAX);
  readonly portMacLow = new Int32Array(PORT_INDEXES_MAX);
  readonly portTrusted = new Uint8Array(PORT_INDEXES_MAX);

  constructor(limits: SegmentLimits, seed: number) {
    this.#limits = limits;
    this.#seed = seed;
    this.#slotOfVni = new WordTable(SEGMENTS_MAX, seed);
    this.#fdb = new WordTable(FDB_ENTRIES_MAX, seed);
    this.#identities = new WordTable(FDB_ENTRIES_MAX, seed);
    this.#localIdentities = new WordTable(PORTS_MAX, seed);
    this.#neighbors = new WordTable(NEIGHBORS_MAX, seed);
    this.#senders = new WordTable(SENDERS_MAX, seed);
    this.#own = new WordTable(OWN_ADDRESSES_MAX, seed);
  }

  segmentAt(slot: number): SegmentState | undefined {
    return this.#slots[slot];
  }

  segmentOf(vni: number): SegmentState | undefined {
    return this.#slots[this.#slotOf(vni)];
  }

  /** Location of a MAC: VTEP index * 2, port index * 2 + 1, or `ABSENT`. */
  locate(slot: number, macHigh: number, macLow: number): number {
    return this.#fdb.get(slot, macHigh, macLow, 0, 0);
  }

  /** Locates the destination of a frame from another node. A local port is also found by its identity MAC. */
  locateReceiver(slot: number, macHigh: number, macLow: number): number {
    const location = this.#localIdentities.get(slot, macHigh, macLow, 0, 0);
    return location === ABSENT ? this.locate(slot, macHigh, macLow) : location;
  }

  /** The destination to write into a frame for this MAC when it leaves the node, or `ABSENT`. */
  identityMac(slot: number, macHigh: number, macLow: number): number {
    return this.#identities.get(slot, macHigh, macLow, 0, 0);
  }

  /** The MAC of an address, or `ABSENT`. */
  neighbor(slot: number, a: number, b: number, c: number, d: number): number {
    return this.#neighbors.get(slot, a, b, c, d);
  }

  /** The MAC of the address whose four words start at `at`, or `ABSENT`. */
  neighborAt(slot: number, words: Int32Array, at: number): number {
    return this.neighbor(
      slot,
      words[at] as number,
      words[at + 1] as number,
      words[at + 2] as number,
      words[at + 3] as number,
    );
  }

  neighbor4(slot: number, address: number): number {
    return this.neighbor(slot, 0, 0, 0xffff, address);
  }

  neighbor6(slot: number, view: DataView, at: number): number {
    return this.neighbor(
      slot,
      view.getInt32(at),
      view.getInt32(at + 4),
      view.getInt32(at + 8),
      view.getInt32(at + 12),
    );
  }

  portMac(port: number): Mac {
    return macOf(this.portMacHigh[port] as number, (this.portMacLow[port] as number) >>> 0);
  }

  writePortMac(port: number, view: DataView, at: number): void {
    view.setUint16(at, this.portMacHigh[port] as number);
    view.setInt32(at + 2, this.portMacLow[port] as number);
  }

  isPortMac(port: number, view: DataView, at: number): boolean {
    return (
      view.getInt32(at + 2) === this.portMacLow[port] &&
      view.getUint16(at) === this.portMacHigh[port]
    );
  }

  isSender(slot: number, a: number, b: number, c: number, d: number): boolean {
    return this.#senders.get(slot, a, b, c, d) !== ABSENT;
  }

  isOwnAddress(a: number, b: number, c: number, d: number): boolean {
    return this.#own.get(a, b, c, d, 0) !== ABSENT;
  }

  vtepWord(vtep: number, word: number): number {
    return this.#vtepWords[vtep * 4 + word] as number;
  }

  isVtepAt(vtep: number, a: number, b: number, c: number, d: number): boolean {
    const words = this.#vtepWords;
    const at = vtep * 4;
    return words[at] === a && words[at + 1] === b && words[at + 2] === c && words[at + 3] === d;
  }

  /** @returns Number of entries that did not fit. */
  apply(update: TablesUpdate, nowMs: number): number {
    this.#removeAll(update);
    let refused = 0;
    if (update.ownAddresses !== undefined) refused += this.#setOwn(update.ownAddresses);
    for (const vtep of update.vtepsSet) this.#setVtep(vtep);
    for (const segment of update.segmentsSet) refused += this.#setSegment(segment, nowMs) ? 0 : 1;
    for (const port of update.portsSet) refused += this.#setPort(port) ? 0 : 1;
    // All first, so that replaced entries leave room in a full table.
    for (const { vni, mac } of update.fdbSet) this.#removeFdb(this.#slotOf(vni), mac);
    for (const entry of update.fdbSet) refused += this.#setFdb(entry) ? 0 : 1;
    for (const { vni, address, mac } of update.neighborsSet) {
      const slot = this.#slotOf(vni);
      refused += slot !== ABSENT && this.#neighbors.set(slot, ...address, mac) ? 0 : 1;
    }
    for (const { vni, address } of update.sendersSet) {
      const slot = this.#slotOf(vni);
      refused += slot !== ABSENT && this.#senders.set(slot, ...address, 0) ? 0 : 1;
    }
    return refused;
  }

  #slotOf(vni: number): number {
    return this.#slotOfVni.get(vni, 0, 0, 0, 0);
  }

  #removeAll(update: TablesUpdate): void {
    for (const { vni, mac } of update.fdbRemoved) this.#removeFdb(this.#slotOf(vni), mac);
    for (const { vni, address } of update.neighborsRemoved)
      this.#neighbors.delete(this.#slotOf(vni), ...address);
    for (const { vni, address } of update.sendersRemoved)
      this.#senders.delete(this.#slotOf(vni), ...address);
    for (const index of update.portsRemoved) this.#removePort(index);
    for (const vni of update.segmentsRemoved) {
      const slot = this.#slotOf(vni);
      if (slot === ABSENT) continue;
      this.#slots[slot] = undefined;
      this.#slotOfVni.delete(vni, 0, 0, 0, 0);
    }
    for (const index of update.vtepsRemoved) this.#vtepWords.fill(0, index * 4, index * 4 + 4);
  }

  #setOwn(addresses: readonly AddressWords[]): number {
    this.#own = new WordTable(OWN_ADDRESSES_MAX, this.#seed);
    return addresses.filter((words) => !this.#own.set(...words, 0, 0)).length;
  }

  #setVtep({ index, words }: VtepSet): void {
    assert(index >= 0 && index < VTEP_INDEXES_MAX, 'VTEP index is in range');
    this.#vtepWords.set(words, index * 4);
  }

  #setSegment(head: SegmentSet, nowMs: number): boolean {
    const { vni, mtuBytes, isIngress, isEncrypted, isSwitching, multicastMbit, floodList } = head;
    const existing = this.segmentOf(vni);
    if (existing !== undefined) {
      existing.mtuBytes = mtuBytes;
      existing.isIngress = isIngress;
      existing.isEncrypted = isEncrypted;
      existing.isSwitching = isSwitching === true;
      existing.copiesDscp = copiesDscp(head);
      // A new network can take the VNI of a removed one within one update.
      if (existing.multicastMbit !== multicastMbit)
        existing.floodLimiter = new FloodLimiter(vni, this.#limits, nowMs, multicastMbit);
      existing.multicastMbit = multicastMbit;
      existing.floodList = Int32Array.from(floodList);
      return true;
    }
    let slot = 0;
    while (this.#slots[slot] !== undefined) slot += 1;
    if (slot >= SEGMENTS_MAX || !this.#slotOfVni.set(vni, 0, 0, 0, 0, slot)) return false;
    const { icmpPerSecond, icmpBurst } = this.#limits;
    this.#slots[slot] = {
      slot,
      vni,
      floodLimiter: new FloodLimiter(vni, this.#limits, nowMs, multicastMbit),
      icmpBucket: new TokenBucket(icmpPerSecond, icmpBurst, nowMs),
      mtuBytes,
      isIngress,
      isEncrypted,
      isSwitching: isSwitching === true,
      copiesDscp: copiesDscp(head),
      multicastMbit,
      vipCount: 0,
      floodList: Int32Array.from(floodList),
      ports: new Int32Array(0),
    };
    return true;
  }

  #setPort({ index, vni, mac, isTrusted }: PortSet): boolean {
    assert(index >= 0 && index < PORT_INDEXES_MAX, 'port index is in range');
    this.#removePort(index);
    const segment = this.segmentOf(vni);
    if (segment === undefined) return false;
    segment.ports = Int32Array.from([...segment.ports, index]).sort();
    this.portSegment[index] = segment;
    this.portMacHigh[index] = macHigh(mac);
    this.portMacLow[index] = macLow(mac);
    this.portTrusted[index] = isTrusted ? 1 : 0;
    return true;
  }

  #removePort(index: number): void {
    const segment = this.portSegment[index];
    if (segment === undefined) return;
    segment.ports = segment.ports.filter((port) => port !== index);
    this.portSegment[index] = undefined;
  }

  #setFdb({ vni, mac, port, vtep, identityMac }: FdbSet): boolean {
    const slot = this.#slotOf(vni);
    const value = port === -1 ? vtep * 2 : port * 2 + 1;
    if (slot === ABSENT || !this.#fdb.set(slot, macHigh(mac), macLow(mac), 0, 0, value))
      return false;
    this.#identities.set(slot, macHigh(mac), macLow(mac), 0, 0, identityMac);
    if (port === -1) return true;
    return this.#localIdentities.set(slot, macHigh(identityMac), macLow(identityMac), 0, 0, value);
  }

  #removeFdb(slot: number, mac: number): void {
    const [high, low] = [macHigh(mac), macLow(mac)];
    const location = this.locate(slot, high, low);
    if (location === ABSENT) return;
    const identityMac = this.identityMac(slot, high, low);
    if ((location & 1) === 1)
      this.#localIdentities.delete(slot, macHigh(identityMac), macLow(identityMac), 0, 0);
    this.#identities.delete(slot, high, low, 0, 0);
    this.#fdb.delete(slot, high, low, 0, 0);
  }
}
