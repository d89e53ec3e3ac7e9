import { assert } from '../../../base/assert.js';
import type { PortConfig } from '../../../model/service-model.js';
import type {
  AttachmentId,
  ConfigId,
  NetworkId,
  NodeId,
  SecretId,
  ServiceId,
  TaskId,
} from '../../../model/swarm-model.js';
import { type AddressUser, Indexes, type Publishers } from './indexes.js';
import { type StoreRows, TABLE_NAMES, type TableName } from './rows.js';

/** Key in single-row tables. */
export const ONLY_ROW = 'only';

/** A row before and after a command; `undefined` if it did not exist. */
export type StoreChange = {
  readonly [Name in TableName]: {
    readonly table: Name;
    readonly key: string;
    readonly before: StoreRows[Name] | undefined;
    readonly after: StoreRows[Name] | undefined;
  };
}[TableName];

/** The whole state as data. */
export interface StateSnapshot {
  readonly version: number;
  /** Missing tables are empty. */
  readonly rows: { readonly [Name in TableName]?: readonly (readonly [string, StoreRows[Name]])[] };
}

type Tables = { readonly [Name in TableName]: Map<string, StoreRows[Name]> };

export interface ReadonlyState {
  /**
   * Incremented by each command that changes something; equals the version of the object changed
   * last.
   */
  readonly version: number;
  row<Name extends TableName>(table: Name, key: string): StoreRows[Name] | undefined;
  rows<Name extends TableName>(table: Name): IterableIterator<StoreRows[Name]>;
  size(table: TableName): number;
  /** Sums up the replicas of the services that are not marked for removal. */
  readonly replicas: number;
  /** Allocated addresses, without prefix length, and their users. */
  addressesOn(network: NetworkId): ReadonlyMap<string, AddressUser>;
  attachmentsOf(node: NodeId): ReadonlySet<AttachmentId>;
  attachmentByKey(node: NodeId, key: string): AttachmentId | undefined;
  nodeByPeerId(peerId: string): NodeId | undefined;
  secretByName(name: string): SecretId | undefined;
  configByName(name: string): ConfigId | undefined;
  /** Excludes services marked for removal. */
  serviceByName(name: string): ServiceId | undefined;
  /** Excludes services marked for removal. */
  publishersOf(protocol: PortConfig['protocol'], port: number): Publishers;
  tasksOfService(service: ServiceId): ReadonlySet<TaskId>;
  tasksOnNode(node: NodeId): ReadonlySet<TaskId>;
  snapshot(): StateSnapshot;
}

/**
 * Tables and their indexes, changed only by `commit`. Rows are immutable, so `revert` can restore
 * them from the changes.
 */
export class State extends Indexes implements ReadonlyState {
  readonly #tables = Object.fromEntries(
    TABLE_NAMES.map((name) => [name, new Map()]),
  ) as unknown as Tables;
  #version = 0;

  static restore(snapshot: StateSnapshot): State {
    const state = new State();
    state.replace(snapshot);
    return state;
  }

  /** Replaces the contents in place: existing references to this state stay valid. */
  replace(snapshot: StateSnapshot): void {
    this.clearIndexes();
    for (const table of TABLE_NAMES) {
      this.#tables[table].clear();
      for (const [key, after] of snapshot.rows[table] ?? [])
        this.#put({ table, key, before: undefined, after } as StoreChange, true);
    }
    this.#version = snapshot.version;
  }

  get version(): number {
    return this.#version;
  }

  row<Name extends TableName>(table: Name, key: string): StoreRows[Name] | undefined {
    return (this.#tables[table] as Map<string, StoreRows[Name]>).get(key);
  }

  rows<Name extends TableName>(table: Name): IterableIterator<StoreRows[Name]> {
    return (this.#tables[table] as Map<string, StoreRows[Name]>).values();
  }

  size(table: TableName): number {
    return this.#tables[table].size;
  }

  /** Applies the changes of one command and increments the version if there are any. */
  commit(changes: readonly StoreChange[]): void {
    for (const change of changes) this.#put(change, true);
    if (changes.length > 0) this.#version++;
  }

  /** Undoes the latest commit. */
  revert(changes: readonly StoreChange[]): void {
    for (const change of changes.toReversed()) this.#put(change, false);
    if (changes.length > 0) this.#version--;
  }

  /** Cheap: rows are immutable and therefore shared. */
  snapshot(): StateSnapshot {
    const rows = Object.fromEntries(TABLE_NAMES.map((name) => [name, [...this.#tables[name]]]));
    return { version: this.#version, rows: rows as unknown as StateSnapshot['rows'] };
  }

  #put(change: StoreChange, isCommit: boolean): void {
    const table = this.#tables[change.table] as Map<string, unknown>;
    const from: StoreRows[TableName] | undefined = isCommit ? change.before : change.after;
    const to: StoreRows[TableName] | undefined = isCommit ? change.after : change.before;
    assert(table.get(change.key) === from, `stale change of ${change.table}`);
    if (from !== undefined) this.index(change.table, from, false);
    if (to === undefined) table.delete(change.key);
    else table.set(change.key, to);
    if (to !== undefined) this.index(change.table, to, true);
  }
}
