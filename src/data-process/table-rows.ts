// Overlay tables are stored as rows that refer to VTEPs and ports by key; each process assigns its own indexes.
// The rows of two agents therefore differ only where their tables do.
import { assert } from '../base/assert.ts';
import { MultiMap } from '../base/collections.ts';
import { type PolicyUpdate, type TablesUpdate, vipRowKey } from '../dataplane/overlay/index.ts';
import { decodeBalance } from '../dataplane/services/index.ts';
import type { AppliedChange, Rows } from './rows.ts';

type Draft = {
  -readonly [Field in keyof TablesUpdate]: TablesUpdate[Field] extends readonly (infer Item)[]
    ? Item[]
    : TablesUpdate[Field];
};
type VipId = TablesUpdate['vipsRemoved'][number];
type Backend = TablesUpdate['vipsSet'][number]['backends'][number];

/** Turns changes of the overlay's rows into updates for the packet thread and the kernel path, and assigns the indexes. */
export class TableRowReader {
  readonly #vteps = new TableIndexes();
  readonly #ports = new TableIndexes();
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
      else if (before) update.fdbRemoved.push({ vni: before.vni, mac: before.mac });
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
      this.#backends.set(vipRowKey(vip), key, row !== undefined);
      const change = changed.getOrInsertComputed(vipRowKey(vip), () => ({
        ...vip,
        removed: [],
        set: [],
      }));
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

/** Returns `undefined` if no identity or policy has changed. @param changes At most one of each row. */
export function readPolicyUpdate(changes: readonly AppliedChange[]): PolicyUpdate | undefined {
  const identities = changes.filter((change) => change.table === 'identities');
  const policies = changes.filter((change) => change.table === 'policies');
  if (identities.length + policies.length === 0) return undefined;
  return {
    identitiesRemoved: identities.flatMap(({ row, before }) => (row ? [] : (before ?? []))),
    policiesRemoved: policies.flatMap(({ row, before }) => (row ? [] : (before ?? []))),
    identitiesSet: identities.flatMap(({ row }) => row ?? []),
    policiesSet: policies.flatMap(({ row }) => row ?? []),
  };
}

/** A key keeps its index. A removed index is not reused before `free`, that is within the same update. */
class TableIndexes {
  readonly byKey = new Map<string, number>();
  readonly #taken = new Set<number>();
  /** All lower indexes are taken. */
  #next = 0;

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

function emptyUpdate(): Draft {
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
