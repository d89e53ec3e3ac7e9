import { assert } from '../../../base/assert.ts';
import { setOrDelete, setSorted } from '../../../base/collections.ts';
import { compareFields } from '../../../base/compare-fields.ts';
import { type BalanceRow, encodeBalance, sameBalance } from '../../services/balance/config.ts';
import { parseAddress } from '../../wire/address.ts';
import type { Mac } from '../../wire/ethernet.ts';
import type { AddressWords, TablesUpdate, VipBackendSet } from './diff.ts';
import type {
  FdbEntry,
  PortEntry,
  SegmentHead,
  Tables,
  Vip,
  VipBackend,
  VtepAddress,
  VtepKey,
} from './tables.ts';

type Entry<List extends `${string}Set` & keyof TablesUpdate> = TablesUpdate[List][number];
type VipId = Pick<Entry<'vipsSet'>, 'vni' | 'serviceId'>;

/**
 * The tables as rows of the data process: the entries of a `TablesUpdate`, with keys in place of indexes. So the rows
 * of two agents differ only where their tables do. Keys and fields are part of `ROWS_FORMAT`.
 */
export interface TableRowTypes {
  /** This table has a single row. */
  ownAddresses: readonly AddressWords[];
  vteps: Omit<Entry<'vtepsSet'>, 'index'>;
  /** Node ids, by the key of the VTEP. */
  encryptedPeers: string;
  segments: SegmentHead;
  /** The key is the id of the attachment. */
  overlayPorts: PortEntry;
  fdb: Omit<Entry<'fdbSet'>, 'port' | 'vtep'> & {
    readonly port?: string | undefined;
    readonly vtep?: VtepKey | undefined;
  };
  neighbors: Entry<'neighborsSet'>;
  senders: Entry<'sendersSet'>;
  vips: Omit<Entry<'vipsSet'>, 'balance' | 'backends'> & { readonly balance: BalanceRow };
  vipBackends: VipId & { readonly backend: VipBackendSet };
}

export interface TablesChange {
  /** The tables after the change. Later changes write to their maps in place. */
  readonly tables: Tables;
  /** The rows that differ, each at most once. A row that is `undefined` is deleted. */
  readonly rows: readonly {
    readonly table: keyof TableRowTypes;
    readonly key: string;
    readonly row: TableRowTypes[keyof TableRowTypes] | undefined;
  }[];
  /** The MACs whose FDB entries differ. */
  readonly macs: readonly { readonly vni: number; readonly mac: number }[];
}

interface WrittenSegment extends SegmentHead {
  readonly fdb: Map<Mac, FdbEntry>;
  readonly neighbors: Map<string, Mac>;
  readonly senders: string[];
  readonly vips: Map<string, Vip & { readonly backends: Map<string, VipBackend> }>;
}

/** The key of a VIP's row, which is also the key prefix of its backends' rows. */
export const vipRowKey = ({ vni, serviceId }: VipId) => `${vni} ${serviceId}`;

/** Holds the tables, and collects a row for each write that changes them. `undefined` removes an entry. */
export class TableWriter {
  readonly #segments = new Map<number, WrittenSegment>();
  readonly #vteps = new Map<VtepKey, VtepAddress>();
  readonly #ports = new Map<string, PortEntry>();
  readonly #encryptedPeers = new Map<VtepKey, string>();
  #ownAddresses: readonly string[] = [];
  readonly #rows: TablesChange['rows'][number][] = [];
  readonly #macs: TablesChange['macs'][number][] = [];

  take(): TablesChange {
    const tables = {
      segments: this.#segments,
      vteps: this.#vteps,
      ports: this.#ports,
      encryptedPeers: this.#encryptedPeers,
      ownAddresses: this.#ownAddresses,
    };
    return { tables, rows: this.#rows.splice(0), macs: this.#macs.splice(0) };
  }

  setOwnAddresses(addresses: readonly string[]): void {
    if (isSame(this.#ownAddresses, addresses)) return;
    this.#ownAddresses = addresses;
    this.#write('ownAddresses', '', addresses.map(parseWords));
  }

  setVtep(key: VtepKey, vtep: VtepAddress | undefined): void {
    if (change(this.#vteps, key, vtep))
      this.#write('vteps', key, vtep && { ...vtep, words: parseWords(vtep.address) });
  }

  setEncryptedPeer(key: VtepKey, nodeId: string | undefined): void {
    if (change(this.#encryptedPeers, key, nodeId)) this.#write('encryptedPeers', key, nodeId);
  }

  setPort(id: string, port: PortEntry | undefined): void {
    if (change(this.#ports, id, port)) this.#write('overlayPorts', id, port);
  }

  setSegment(head: SegmentHead): void {
    const before = this.#segments.get(head.vni);
    const { fdb = new Map(), neighbors = new Map(), senders = [], vips = new Map() } = before ?? {};
    if (change(this.#segments, head.vni, { ...head, fdb, neighbors, senders, vips }))
      this.#write('segments', String(head.vni), head);
  }

  /** A segment is removed together with its entries. */
  removeSegment(vni: number): void {
    const segment = this.#segments.get(vni);
    if (segment === undefined) return;
    for (const mac of segment.fdb.keys()) this.setFdb(vni, mac, undefined);
    for (const address of segment.neighbors.keys()) this.setNeighbor(vni, address, undefined);
    for (const address of [...segment.senders]) this.setSender(vni, address, false);
    for (const serviceId of segment.vips.keys()) this.setVip(vni, serviceId, undefined);
    this.#segments.delete(vni);
    this.#write('segments', String(vni), undefined);
  }

  setFdb(vni: number, mac: Mac, entry: FdbEntry | undefined): void {
    if (!change(this.#segment(vni).fdb, mac, entry)) return;
    const { port, vtep, identityMac = mac } = entry ?? {};
    const row = { vni, mac, port, vtep: port === undefined ? vtep : undefined, identityMac };
    this.#write('fdb', `${vni} ${mac}`, entry && row);
    this.#macs.push({ vni, mac });
  }

  setNeighbor(vni: number, text: string, mac: Mac | undefined): void {
    if (!change(this.#segment(vni).neighbors, text, mac)) return;
    const address = parseWords(text);
    const row = mac === undefined ? undefined : { vni, address, mac };
    this.#write('neighbors', `${vni} ${address}`, row);
  }

  setSender(vni: number, text: string, isSender: boolean): void {
    if (!setSorted(this.#segment(vni).senders, text, isSender)) return;
    const address = parseWords(text);
    this.#write('senders', `${vni} ${address}`, isSender ? { vni, address } : undefined);
  }

  setVip(vni: number, serviceId: string, vip: Vip | undefined): void {
    const { vips } = this.#segment(vni);
    const before = vips.get(serviceId);
    const backends = before?.backends ?? new Map<string, VipBackend>();
    const key = vipRowKey({ vni, serviceId });
    if (vip !== undefined && !(before && isSameVip(before, vip))) {
      vips.set(serviceId, { ...vip, backends });
      const addresses = vip.addresses.map(parseWords);
      this.#write('vips', key, { vni, serviceId, addresses, balance: encodeBalance(vip.balance) });
    }
    for (const taskId of new Set([...backends.keys(), ...(vip?.backends.keys() ?? [])]))
      this.setBackend(vni, serviceId, taskId, vip?.backends.get(taskId));
    if (vip === undefined && vips.delete(serviceId)) this.#write('vips', key, undefined);
  }

  /** Has no effect unless the service has a VIP in the segment. */
  setBackend(vni: number, serviceId: string, key: string, backend: VipBackend | undefined): void {
    const backends = this.#segment(vni).vips.get(serviceId)?.backends;
    if (backends === undefined || !change(backends, key, backend)) return;
    const row = backend && { vni, serviceId, backend: encodeBackend(backend) };
    this.#write('vipBackends', `${vipRowKey({ vni, serviceId })} ${key}`, row);
  }

  #write<Table extends keyof TableRowTypes>(
    table: Table,
    key: string,
    row: TableRowTypes[Table] | undefined,
  ): void {
    this.#rows.push({ table, key, row });
  }

  #segment(vni: number): WrittenSegment {
    const segment = this.#segments.get(vni);
    assert(segment !== undefined, 'a segment is written before its entries');
    return segment;
  }
}

/** Sets or removes an entry, unless it has these fields already. @returns Whether it has changed. */
function change<Key, Value>(map: Map<Key, Value>, key: Key, value: Value | undefined): boolean {
  if (isSame(map.get(key), value)) return false;
  setOrDelete(map, key, value);
  return true;
}

/** Compares lists and plain objects by their contents, and maps by their identity. */
function isSame(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (Array.isArray(a) && Array.isArray(b))
    return a.length === b.length && a.every((item, i) => item === b[i]);
  if (!isFields(a) || !isFields(b)) return false;
  return [...Object.keys(a), ...Object.keys(b)].every((field) => isSame(a[field], b[field]));
}

const isFields = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && !(value instanceof Map);

const isSameVip = compareFields<Vip>({
  balance: sameBalance,
  addresses: isSame,
  // Each backend has its own row.
  backends: 'ignored',
});

function encodeBackend({ address4, address6, ...backend }: VipBackend): VipBackendSet {
  return {
    ...backend,
    words4: address4 === undefined ? undefined : parseWords(address4),
    words6: address6 === undefined ? undefined : parseWords(address6),
  };
}

/** @param text A valid address, as in the tables. */
function parseWords(text: string): AddressWords {
  const bytes = parseAddress(text);
  assert(bytes !== undefined, 'addresses in the tables are valid');
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  return [view.getUint32(0), view.getUint32(4), view.getUint32(8), view.getUint32(12)];
}
