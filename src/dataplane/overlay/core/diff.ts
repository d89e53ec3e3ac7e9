import { assert } from '../../../base/assert.js';
import { setOrDelete, setSorted } from '../../../base/collections.js';
import type { PacketIo } from '../../core/packet-io.js';
import type { BackendEntry } from '../../services/balance/backend-set.js';
import { type BalanceConfig, sameBalance } from '../../services/balance/config.js';
import { parseAddress } from '../../wire/address.js';
import type { Mac } from '../../wire/ethernet.js';
import {
  type FdbEntry,
  NO_TABLES,
  PORTS_MAX,
  type PortEntry,
  type Segment,
  type Tables,
  type Vip,
  type VipBackend,
  VTEPS_MAX,
  type VtepAddress,
  type VtepKey,
} from './tables.js';

/** An address as four big-endian 32-bit words, IPv4 mapped into IPv6. */
export type AddressWords = readonly [number, number, number, number];

/**
 * Changes to the packet thread's tables, as a message to it. Removals are applied before additions,
 * all of them between two batches.
 */
export interface TablesUpdate {
  readonly fdbRemoved: readonly { readonly vni: number; readonly mac: number }[];
  readonly neighborsRemoved: readonly { readonly vni: number; readonly address: AddressWords }[];
  readonly sendersRemoved: readonly { readonly vni: number; readonly address: AddressWords }[];
  readonly portsRemoved: readonly number[];
  readonly vipsRemoved: readonly { readonly vni: number; readonly serviceId: string }[];
  readonly segmentsRemoved: readonly number[];
  readonly vtepsRemoved: readonly number[];
  /** `undefined`: unchanged. */
  readonly ownAddresses: readonly AddressWords[] | undefined;
  readonly vtepsSet: readonly VtepSet[];
  readonly segmentsSet: readonly SegmentSet[];
  readonly portsSet: readonly PortSet[];
  readonly fdbSet: readonly FdbSet[];
  readonly neighborsSet: readonly {
    readonly vni: number;
    readonly address: AddressWords;
    readonly mac: number;
  }[];
  readonly sendersSet: readonly { readonly vni: number; readonly address: AddressWords }[];
  readonly vipsSet: readonly VipSet[];
  /** These changes concern services that are not in `vipsSet`. */
  readonly backendsChanged: readonly BackendsChange[];
}

/** Changes some backends of a service in one segment. */
export interface BackendsChange {
  readonly vni: number;
  readonly serviceId: string;
  /** Keys. */
  readonly removed: readonly string[];
  readonly set: readonly VipBackendSet[];
}

/** Replaces all virtual addresses and backends of a service in one segment. */
export interface VipSet {
  readonly vni: number;
  readonly serviceId: string;
  readonly addresses: readonly AddressWords[];
  readonly balance: BalanceConfig;
  readonly backends: readonly VipBackendSet[];
}

export interface VipBackendSet extends BackendEntry {
  readonly mac: number;
  readonly words4: AddressWords | undefined;
  readonly words6: AddressWords | undefined;
}

export interface VtepSet {
  readonly index: number;
  readonly address: string;
  readonly udpPort: number;
  readonly words: AddressWords;
}

export interface SegmentSet {
  readonly vni: number;
  readonly mtuBytes: number;
  readonly isIngress: boolean;
  readonly isEncrypted: boolean;
  readonly isSwitching?: true;
  readonly multicastMbit?: number;
  /** VTEP indexes. */
  readonly floodList: readonly number[];
}

export interface PortSet {
  readonly index: number;
  readonly vni: number;
  readonly mac: number;
  readonly isTrusted: boolean;
}

export interface FdbSet {
  readonly vni: number;
  readonly mac: number;
  /** Index of the local port, or -1. */
  readonly port: number;
  /** Index of the VTEP if `port` is -1. */
  readonly vtep: number;
  /** The endpoint's identity MAC, or `mac` if it has none. */
  readonly identityMac: number;
}

/** Tables with the indexes by which the packet thread and the driver address VTEPs and ports. */
export interface PublishedTables {
  readonly tables: Tables;
  readonly vtepIndexes: ReadonlyMap<string, number>;
  /** The key is the port id. */
  readonly portIndexes: ReadonlyMap<string, number>;
}

export const NOTHING_PUBLISHED: PublishedTables = {
  tables: NO_TABLES,
  vtepIndexes: new Map(),
  portIndexes: new Map(),
};

/** An update, and the tables after it. */
export interface TablesChange {
  readonly update: TablesUpdate;
  readonly published: PublishedTables;
}

/** Updates the driver's VTEP addresses; called together with `Vtep.apply`, between two batches. */
export function programVteps(
  update: TablesUpdate,
  io: Pick<PacketIo, 'setVtep' | 'removeVtep'>,
): void {
  for (const index of update.vtepsRemoved) io.removeVtep(index);
  for (const { index, address, udpPort } of update.vtepsSet) io.setVtep(index, address, udpPort);
}

// Upper bounds of the indexes: twice the entries, because freed indexes are not reused at once.
export const VTEP_INDEXES_MAX = VTEPS_MAX * 2;
export const PORT_INDEXES_MAX = PORTS_MAX * 2;

type UpdateDraft = {
  -readonly [Field in keyof TablesUpdate]: TablesUpdate[Field] extends readonly (infer Item)[]
    ? Item[]
    : TablesUpdate[Field];
};

type SegmentHead = Pick<
  Segment,
  'mtuBytes' | 'isIngress' | 'isEncrypted' | 'isSwitching' | 'multicastMbit' | 'floodList'
>;

interface WrittenSegment extends Segment {
  readonly fdb: Map<Mac, FdbEntry>;
  readonly neighbors: Map<string, Mac>;
  readonly senders: string[];
  readonly vips: Map<string, Vip & { readonly backends: Map<string, VipBackend> }>;
}

/**
 * Holds the published tables, and collects the writes that change them into an update. `undefined` removes an entry.
 *
 * In one update each entry is written at most once, after the VTEP, port and segment that it refers to.
 */
export class TableWriter {
  readonly #segments = new Map<number, WrittenSegment>();
  readonly #vteps = new Map<VtepKey, VtepAddress>();
  readonly #ports = new Map<string, PortEntry>();
  readonly #vtepIndexes: TableIndexes;
  readonly #portIndexes: TableIndexes;
  #encryptedPeers: Tables['encryptedPeers'] = new Map();
  /** A copy, so that the identity of `encryptedPeers` shows whether it has changed. */
  #changedPeers: Map<VtepKey, string> | undefined;
  #ownAddresses: readonly string[] = [];
  #update = emptyUpdate();

  constructor({ tables, vtepIndexes, portIndexes }: PublishedTables) {
    this.#vtepIndexes = new TableIndexes(vtepIndexes);
    this.#portIndexes = new TableIndexes(portIndexes);
    this.replace(tables);
    this.take();
  }

  /** Completes the update. Later writes change the maps of `published` in place. */
  take(): TablesChange {
    const update = this.#update;
    this.#update = emptyUpdate();
    this.#encryptedPeers = this.#changedPeers ?? this.#encryptedPeers;
    this.#changedPeers = undefined;
    this.#vtepIndexes.free(update.vtepsRemoved);
    this.#portIndexes.free(update.portsRemoved);
    const tables = {
      segments: this.#segments,
      vteps: this.#vteps,
      ports: this.#ports,
      encryptedPeers: this.#encryptedPeers,
      ownAddresses: this.#ownAddresses,
    };
    const indexes = { vtepIndexes: this.#vtepIndexes.byKey, portIndexes: this.#portIndexes.byKey };
    return { update, published: { tables, ...indexes } };
  }

  /** Writes all entries. */
  replace({ ownAddresses, vteps, ports, encryptedPeers, segments }: Tables): void {
    this.setOwnAddresses(ownAddresses);
    for (const key of keysOf(this.#vteps, vteps)) this.setVtep(key, vteps.get(key));
    for (const id of keysOf(this.#ports, ports)) this.setPort(id, ports.get(id));
    for (const key of keysOf(this.#encryptedPeers, encryptedPeers))
      this.setEncryptedPeer(key, encryptedPeers.get(key));
    for (const vni of keysOf(this.#segments, segments)) {
      const segment = segments.get(vni);
      this.setSegment(vni, segment);
      if (segment !== undefined) this.#replaceEntries(vni, segment);
    }
  }

  setOwnAddresses(addresses: readonly string[]): void {
    if (sameList(this.#ownAddresses, addresses)) return;
    this.#ownAddresses = addresses;
    this.#update.ownAddresses = addresses.map(wordsOf);
  }

  setVtep(key: VtepKey, vtep: VtepAddress | undefined): void {
    if (this.#vteps.has(key) === (vtep !== undefined)) return;
    setOrDelete(this.#vteps, key, vtep);
    const { vtepsRemoved, vtepsSet } = this.#update;
    if (vtep === undefined) vtepsRemoved.push(this.#vtepIndexes.remove(key));
    else
      vtepsSet.push({ index: this.#vtepIndexes.add(key), ...vtep, words: wordsOf(vtep.address) });
  }

  setEncryptedPeer(key: VtepKey, nodeId: string | undefined): void {
    if (this.#encryptedPeers.get(key) === nodeId) return;
    this.#changedPeers ??= new Map(this.#encryptedPeers);
    setOrDelete(this.#changedPeers, key, nodeId);
  }

  setPort(id: string, port: PortEntry | undefined): void {
    if (sameFields(this.#ports.get(id), port)) return;
    setOrDelete(this.#ports, id, port);
    if (port === undefined) this.#update.portsRemoved.push(this.#portIndexes.remove(id));
    else this.#update.portsSet.push({ index: this.#portIndexes.add(id), ...port });
  }

  /** A segment is removed together with its entries. */
  setSegment(vni: number, head: SegmentHead | undefined): void {
    const before = this.#segments.get(vni);
    if (head === undefined) {
      if (before === undefined) return;
      this.#replaceEntries(vni, noEntries());
      this.#segments.delete(vni);
      this.#update.segmentsRemoved.push(vni);
      return;
    }
    if (before !== undefined && sameHead(before, head)) return;
    const { mtuBytes, isIngress, isEncrypted, isSwitching, multicastMbit, floodList } = head;
    // Optional settings must not stay if the new head lacks them.
    const previous = { isSwitching, multicastMbit, ...(before ?? noEntries()) };
    const { isSwitching: _, multicastMbit: __, ...entries } = previous;
    const settings = {
      vni,
      mtuBytes,
      isIngress,
      isEncrypted,
      ...(isSwitching && { isSwitching }),
      ...(multicastMbit && { multicastMbit }),
    };
    this.#segments.set(vni, { ...entries, ...settings, floodList });
    const indexes = floodList.map((key) => this.#vtepIndexes.of(key));
    this.#update.segmentsSet.push({ ...settings, floodList: indexes });
  }

  setFdb(vni: number, mac: Mac, entry: FdbEntry | undefined): void {
    const { fdb } = this.#segment(vni);
    const before = fdb.get(mac);
    setOrDelete(fdb, mac, entry);
    if (sameFields(before, entry)) return;
    if (entry === undefined) {
      this.#update.fdbRemoved.push({ vni, mac });
      return;
    }
    const port = entry.port === undefined ? -1 : this.#portIndexes.of(entry.port);
    const vtep = port === -1 ? this.#vtepIndexes.of(entry.vtep) : -1;
    this.#update.fdbSet.push({ vni, mac, port, vtep, identityMac: entry.identityMac ?? mac });
  }

  setNeighbor(vni: number, text: string, mac: Mac | undefined): void {
    const { neighbors } = this.#segment(vni);
    if (neighbors.get(text) === mac) return;
    setOrDelete(neighbors, text, mac);
    const address = wordsOf(text);
    if (mac === undefined) this.#update.neighborsRemoved.push({ vni, address });
    else this.#update.neighborsSet.push({ vni, address, mac });
  }

  setSender(vni: number, text: string, isSender: boolean): void {
    if (!setSorted(this.#segment(vni).senders, text, isSender)) return;
    this.#update[isSender ? 'sendersSet' : 'sendersRemoved'].push({ vni, address: wordsOf(text) });
  }

  setVip(vni: number, serviceId: string, vip: Vip | undefined): void {
    const { vips } = this.#segment(vni);
    if (vip === undefined) {
      if (vips.delete(serviceId)) this.#update.vipsRemoved.push({ vni, serviceId });
      return;
    }
    const { addresses, balance, backends } = vip;
    const before = vips.get(serviceId);
    if (before && sameBalance(before.balance, balance) && sameList(before.addresses, addresses)) {
      this.setBackends(vni, serviceId, keysOf(before.backends, backends), (key) =>
        backends.get(key),
      );
      return;
    }
    vips.set(serviceId, { addresses, balance, backends: new Map(backends) });
    this.#update.vipsSet.push({
      vni,
      serviceId,
      addresses: addresses.map(wordsOf),
      balance,
      backends: [...backends.values()].map(backendSetOf),
    });
  }

  /** Writes the backends with these keys, if the service has a VIP in the segment. */
  setBackends(
    vni: number,
    serviceId: string,
    keys: Iterable<string>,
    backendOf: (key: string) => VipBackend | undefined,
  ): void {
    const backends = this.#segment(vni).vips.get(serviceId)?.backends;
    if (backends === undefined) return;
    const removed: string[] = [];
    const set: VipBackendSet[] = [];
    for (const key of keys) {
      const backend = backendOf(key);
      if (sameFields(backends.get(key), backend)) continue;
      setOrDelete(backends, key, backend);
      if (backend === undefined) removed.push(key);
      else set.push(backendSetOf(backend));
    }
    if (removed.length + set.length > 0)
      this.#update.backendsChanged.push({ vni, serviceId, removed, set });
  }

  #replaceEntries(vni: number, next: Omit<Segment, keyof SegmentHead | 'vni'>): void {
    const { fdb, neighbors, senders, vips } = this.#segment(vni);
    for (const mac of keysOf(fdb, next.fdb)) this.setFdb(vni, mac, next.fdb.get(mac));
    for (const address of keysOf(neighbors, next.neighbors))
      this.setNeighbor(vni, address, next.neighbors.get(address));
    for (const id of keysOf(vips, next.vips)) this.setVip(vni, id, next.vips.get(id));
    const wanted = new Set(next.senders);
    for (const address of [...senders, ...wanted])
      this.setSender(vni, address, wanted.has(address));
  }

  #segment(vni: number): WrittenSegment {
    const segment = this.#segments.get(vni);
    assert(segment !== undefined, 'a segment is written before its entries');
    return segment;
  }
}

/** A key keeps its index. A removed index is not reused before `free`, that is within the same update. */
export class TableIndexes {
  readonly byKey: Map<string, number>;
  readonly #taken: Set<number>;
  /** All lower indexes are taken. */
  #next = 0;

  constructor(byKey: ReadonlyMap<string, number>) {
    this.byKey = new Map(byKey);
    this.#taken = new Set(byKey.values());
  }

  of(key: string): number {
    const index = this.byKey.get(key);
    assert(index !== undefined, 'every VTEP and port in the tables has an index');
    return index;
  }

  add(key: string): number {
    if (this.byKey.has(key)) return this.of(key);
    while (this.#taken.has(this.#next)) this.#next += 1;
    this.#taken.add(this.#next);
    this.byKey.set(key, this.#next);
    return this.#next;
  }

  remove(key: string): number {
    const index = this.of(key);
    this.byKey.delete(key);
    return index;
  }

  free(indexes: readonly number[]): void {
    for (const index of indexes) {
      this.#taken.delete(index);
      this.#next = Math.min(this.#next, index);
    }
  }
}

export function emptyUpdate(): UpdateDraft {
  return {
    fdbRemoved: [],
    neighborsRemoved: [],
    sendersRemoved: [],
    portsRemoved: [],
    vipsRemoved: [],
    segmentsRemoved: [],
    vtepsRemoved: [],
    ownAddresses: undefined,
    vtepsSet: [],
    segmentsSet: [],
    portsSet: [],
    fdbSet: [],
    neighborsSet: [],
    sendersSet: [],
    vipsSet: [],
    backendsChanged: [],
  };
}

function noEntries(): Omit<WrittenSegment, keyof SegmentHead | 'vni'> {
  return { fdb: new Map(), neighbors: new Map(), senders: [], vips: new Map() };
}

function backendSetOf({ address4, address6, ...backend }: VipBackend): VipBackendSet {
  return {
    ...backend,
    words4: address4 === undefined ? undefined : wordsOf(address4),
    words6: address6 === undefined ? undefined : wordsOf(address6),
  };
}

function keysOf<Key>(a: ReadonlyMap<Key, unknown>, b: ReadonlyMap<Key, unknown>): Set<Key> {
  return new Set([...a.keys(), ...b.keys()]);
}

function sameHead(a: SegmentHead, b: SegmentHead): boolean {
  return (
    a.mtuBytes === b.mtuBytes &&
    a.isIngress === b.isIngress &&
    a.isEncrypted === b.isEncrypted &&
    a.isSwitching === b.isSwitching &&
    a.multicastMbit === b.multicastMbit &&
    sameList(a.floodList, b.floodList)
  );
}

function sameList(a: readonly string[], b: readonly string[]): boolean {
  return a === b || (a.length === b.length && a.every((text, i) => text === b[i]));
}

function sameFields<Entry extends object>(a: Entry | undefined, b: Entry | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  const fields = [...Object.keys(a), ...Object.keys(b)] as (keyof Entry)[];
  return fields.every((field) => a[field] === b[field]);
}

/** @param text A valid address, as in the tables. */
export function wordsOf(text: string): AddressWords {
  const bytes = parseAddress(text);
  assert(bytes !== undefined, 'addresses in the tables are valid');
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  return [view.getUint32(0), view.getUint32(4), view.getUint32(8), view.getUint32(12)];
}
