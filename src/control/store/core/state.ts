import { assert } from '../../../base/assert.ts';
import { setOrDelete } from '../../../base/collections.ts';
import { Indexes } from './indexes.ts';
import { type StoreRows, TABLE_NAMES, type TableName } from './rows.ts';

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

export interface StateSnapshot {
  readonly version: number;
  /** Missing tables are empty. */
  readonly rows: { readonly [Name in TableName]?: readonly (readonly [string, StoreRows[Name]])[] };
}

type Tables = { readonly [Name in TableName]: Map<string, StoreRows[Name]> };

export type ReadonlyState = Readonly<
  Omit<State, 'replace' | 'commit' | 'revert' | 'put' | 'setVersion'>
>;

/**
 * Tables and their indexes, which change only through `StoreChange`s. Rows are immutable, so `revert` can restore
 * them from the changes.
 */
export class State extends Indexes {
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
    for (const table of TABLE_NAMES)
      for (const [key, before] of this.#tables[table])
        this.#put({ table, key, before, after: undefined } as StoreChange, true);
    for (const table of TABLE_NAMES)
      for (const [key, after] of snapshot.rows[table] ?? [])
        this.#put({ table, key, before: undefined, after } as StoreChange, true);
    this.#version = snapshot.version;
  }

  /** Incremented by each command that changes something; equals the version of the object changed last. */
  get version(): number {
    return this.#version;
  }

  row<Name extends TableName>(table: Name, key: string): StoreRows[Name] | undefined {
    return (this.#tables[table] as Map<string, StoreRows[Name]>).get(key);
  }

  rows<Name extends TableName>(table: Name): IterableIterator<StoreRows[Name]> {
    return (this.#tables[table] as Map<string, StoreRows[Name]>).values();
  }

  /** Returns the rows of those keys that exist, in the same order. */
  pick<Name extends TableName>(table: Name, keys: Iterable<string>): StoreRows[Name][] {
    return Array.from(keys, (key) => this.row(table, key)).filter((row) => row !== undefined);
  }

  size(table: TableName): number {
    return this.#tables[table].size;
  }

  /**
   * Applies the changes of one command and increments the version if there are any.
   *
   * @param onChange Called with each change, immediately before it is made.
   */
  commit(changes: readonly StoreChange[], onChange?: (change: StoreChange) => void): void {
    for (const change of changes) {
      onChange?.(change);
      this.put(change);
    }
    if (changes.length > 0) this.#version++;
  }

  /** Makes one change, and keeps the version. */
  put(change: StoreChange): void {
    this.#put(change, true);
  }

  setVersion(version: number): void {
    this.#version = version;
  }

  /** Undoes a commit, which must be the most recent one. */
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
    setOrDelete(table, change.key, to);
    if (to !== undefined) this.index(change.table, to, true);
  }
}
