/**
 * The overlay's tables as rows. Rows name VTEPs and ports by their keys, and each process gives them its own indexes.
 * So the rows of two agents differ only where their tables do.
 */
import { entryOf, MultiMap } from '../base/collections.js';
import {
  emptyUpdate,
  TableIndexes,
  type TablesChange,
  type TablesUpdate,
  vtepKey,
} from '../dataplane/overlay/index.js';
import { decodeBalance, encodeBalance } from './port-rows.js';
import type { AppliedChange, Rows, SetRow } from './rows.js';
import type { RowEntry, TableRowTypes, VipId } from './table-row-types.js';

const macKey = ({ vni, mac }: Pick<RowEntry<'fdbSet'>, 'vni' | 'mac'>) => `${vni} ${mac}`;
const addressKey = ({ vni, address }: RowEntry<'sendersSet'>) => `${vni} ${address}`;
const vipKey = ({ vni, serviceId }: VipId) => `${vni} ${serviceId}`;

/** Runs in the agent, and turns the updates of its tables into rows. */
export class TableRowWriter {
  readonly #set: SetRow;
  /** Maps an index to the key of its row. */
  readonly #vteps = new Map<number, string>();
  readonly #ports = new Map<number, string>();
  /** The keys of each VIP's backends. */
  readonly #backends = new MultiMap<string, string>();
  #encryptedPeers: ReadonlyMap<string, string> = new Map();

  constructor(set: SetRow) {
    this.#set = set;
  }

  write({ update, published }: TablesChange): void {
    const set = this.#set;
    this.#remove(update);
    if (update.ownAddresses !== undefined) set('ownAddresses', '', update.ownAddresses);
    for (const { index, ...vtep } of update.vtepsSet) {
      this.#vteps.set(index, vtepKey(vtep));
      set('vteps', vtepKey(vtep), vtep);
    }
    this.#writePeers(published.tables.encryptedPeers);
    for (const segment of update.segmentsSet) {
      const floodList = segment.floodList.flatMap((index) => this.#vteps.get(index) ?? []);
      set('segments', String(segment.vni), { ...segment, floodList });
    }
    if (update.portsSet.length > 0)
      for (const [id, index] of published.portIndexes) this.#ports.set(index, id);
    for (const { index, ...port } of update.portsSet)
      set('overlayPorts', this.#ports.get(index) ?? '', port);
    for (const entry of update.fdbSet) {
      const location = { port: this.#ports.get(entry.port), vtep: this.#vteps.get(entry.vtep) };
      set('fdb', macKey(entry), { ...entry, ...location });
    }
    for (const entry of update.neighborsSet) set('neighbors', addressKey(entry), entry);
    for (const entry of update.sendersSet) set('senders', addressKey(entry), entry);
    this.#writeVips(update);
  }

  #remove(update: TablesUpdate): void {
    const set = this.#set;
    for (const entry of update.fdbRemoved) set('fdb', macKey(entry), undefined);
    for (const entry of update.neighborsRemoved) set('neighbors', addressKey(entry), undefined);
    for (const entry of update.sendersRemoved) set('senders', addressKey(entry), undefined);
    for (const vip of update.vipsRemoved) set('vips', vipKey(vip), undefined);
    for (const vip of [...update.vipsRemoved, ...update.vipsSet])
      for (const key of [...this.#backends.get(vipKey(vip))]) this.#setBackend(vip, key, undefined);
    for (const vni of update.segmentsRemoved) set('segments', String(vni), undefined);
    for (const index of update.portsRemoved) {
      set('overlayPorts', this.#ports.get(index) ?? '', undefined);
      this.#ports.delete(index);
    }
    for (const index of update.vtepsRemoved) {
      set('vteps', this.#vteps.get(index) ?? '', undefined);
      this.#vteps.delete(index);
    }
  }

  #writePeers(peers: ReadonlyMap<string, string>): void {
    if (peers === this.#encryptedPeers) return;
    for (const key of [...this.#encryptedPeers.keys(), ...peers.keys()])
      this.#set('encryptedPeers', key, peers.get(key));
    this.#encryptedPeers = peers;
  }

  #writeVips({ vipsSet, backendsChanged }: TablesUpdate): void {
    for (const { backends, balance, ...vip } of vipsSet) {
      this.#set('vips', vipKey(vip), { ...vip, balance: encodeBalance(balance) });
      for (const backend of backends) this.#setBackend(vip, backend.key, backend);
    }
    for (const change of backendsChanged) {
      for (const key of change.removed) this.#setBackend(change, key, undefined);
      for (const backend of change.set) this.#setBackend(change, backend.key, backend);
    }
  }

  #setBackend(
    { vni, serviceId }: VipId,
    key: string,
    backend: TableRowTypes['vipBackends']['backend'] | undefined,
  ): void {
    const vip = vipKey({ vni, serviceId });
    this.#backends.set(vip, key, backend !== undefined);
    this.#set('vipBackends', `${vip} ${key}`, backend && { vni, serviceId, backend });
  }
}

/** Runs in the data process, and turns changes of rows into updates for the packet thread and the kernel path. */
export class TableRowReader {
  readonly #vteps = new TableIndexes(new Map());
  readonly #ports = new TableIndexes(new Map());
  /** The keys of the rows of each VIP's backends. */
  readonly #backends = new MultiMap<string, string>();
  /** Node ids by the index of the VTEP. The same object until it changes. */
  encryptedPeers: ReadonlyMap<number, string> = new Map();

  get vtepIndexes(): ReadonlyMap<string, number> {
    return this.#vteps.byKey;
  }

  get portIndexes(): ReadonlyMap<string, number> {
    return this.#ports.byKey;
  }

  /** @param changes At most one of each row. @param rows With the changes applied. */
  read(changes: readonly AppliedChange[], rows: Rows): TablesUpdate {
    const update = emptyUpdate();
    // Read the indexed rows first, because other rows refer to them.
    for (const change of changes) this.#readIndexed(change, update);
    for (const change of changes) this.#readEntry(change, update);
    this.#readVips(changes, rows, update);
    this.#vteps.free(update.vtepsRemoved);
    this.#ports.free(update.portsRemoved);
    if (changes.some(({ table }) => table === 'encryptedPeers'))
      this.encryptedPeers = new Map(
        Array.from(rows.of('encryptedPeers'), ([key, peer]) => [this.#vteps.of(key), peer]),
      );
    return update;
  }

  #readIndexed({ table, key, row }: AppliedChange, update: Draft): void {
    if (table === 'vteps') {
      if (row === undefined) update.vtepsRemoved.push(this.#vteps.remove(key));
      else update.vtepsSet.push({ ...row, index: this.#vteps.add(key) });
    } else if (table === 'overlayPorts') {
      if (row === undefined) update.portsRemoved.push(this.#ports.remove(key));
      else update.portsSet.push({ ...row, index: this.#ports.add(key) });
    }
  }

  #readEntry({ table, row, before }: AppliedChange, update: Draft): void {
    if (table === 'ownAddresses') update.ownAddresses = row ?? [];
    else if (table === 'segments') {
      const floodList = row?.floodList.map((key) => this.#vteps.of(key)) ?? [];
      if (row) update.segmentsSet.push({ ...row, floodList });
      else if (before) update.segmentsRemoved.push(before.vni);
    } else if (table === 'fdb') {
      const port = row?.port === undefined ? -1 : this.#ports.of(row.port);
      const vtep = row?.vtep === undefined ? -1 : this.#vteps.of(row.vtep);
      if (row) update.fdbSet.push({ ...row, port, vtep });
      else if (before) update.fdbRemoved.push(before);
    } else if (table === 'neighbors') {
      if (row) update.neighborsSet.push(row);
      else if (before) update.neighborsRemoved.push(before);
    } else if (table === 'senders') {
      if (row) update.sendersSet.push(row);
      else if (before) update.sendersRemoved.push(before);
    }
  }

  #readVips(changes: readonly AppliedChange[], rows: Rows, update: Draft): void {
    const changed = new Map<string, VipId & { removed: string[]; set: Backend[] }>();
    for (const { table, key, row, before } of changes) {
      const known = table === 'vipBackends' ? (row ?? before) : undefined;
      if (known === undefined) continue;
      const { backend, ...vip } = known;
      this.#backends.set(vipKey(vip), key, row !== undefined);
      const change = entryOf(changed, vipKey(vip), () => ({ ...vip, removed: [], set: [] }));
      if (row === undefined) change.removed.push(backend.key);
      else change.set.push(backend);
    }
    for (const { table, key, row, before } of changes) {
      if (table !== 'vips') continue;
      changed.delete(key);
      const backends = [...this.#backends.get(key)].flatMap(
        (each) => rows.of('vipBackends').get(each)?.backend ?? [],
      );
      if (row) update.vipsSet.push({ ...row, balance: decodeBalance(row.balance), backends });
      else if (before) update.vipsRemoved.push(before);
    }
    update.backendsChanged.push(...changed.values());
  }
}

type Draft = ReturnType<typeof emptyUpdate>;
type Backend = TableRowTypes['vipBackends']['backend'];
