/** Compares by UTF-16 code unit, independent of the locale. */
export function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

export function setOrDelete<Key, Value>(
  map: Map<Key, Value>,
  key: Key,
  value: Value | undefined,
): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}

/** Deletes the key that was added first, if there are more than `sizeMax`. */
export function dropOldest<Key>(keys: Map<Key, unknown> | Set<Key>, sizeMax: number): void {
  if (keys.size > sizeMax) keys.delete(keys.keys().next().value as Key);
}

/** Changes the count of `key`. A count of zero takes no memory. @returns The new count. */
export function addCount<Key>(counts: Map<Key, number>, key: Key, by = 1): number {
  const count = (counts.get(key) ?? 0) + by;
  setOrDelete(counts, key, count === 0 ? undefined : count);
  return count;
}

/** Adds `text` to a sorted list without duplicates, or removes it. @returns Whether the list changed. */
export function setSorted(list: string[], text: string, isPresent: boolean): boolean {
  let low = 0;
  for (let high = list.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((list[middle] as string) < text) low = middle + 1;
    else high = middle;
  }
  if ((list[low] === text) === isPresent) return false;
  if (isPresent) list.splice(low, 0, text);
  else list.splice(low, 1);
  return true;
}

const NO_VALUES: ReadonlySet<never> = new Set();

/** A set of values for each key, in the order of insertion. Keys without values take no memory. */
export class MultiMap<Key, Value> {
  readonly #sets = new Map<Key, Set<Value>>();

  /** Keys with values. */
  get size(): number {
    return this.#sets.size;
  }

  keys(): Iterable<Key> {
    return this.#sets.keys();
  }

  has(key: Key): boolean {
    return this.#sets.has(key);
  }

  get(key: Key): ReadonlySet<Value> {
    return this.#sets.get(key) ?? NO_VALUES;
  }

  set(key: Key, value: Value, isPresent = true): void {
    const values = this.#sets.getOrInsertComputed(key, () => new Set<Value>());
    if (isPresent) values.add(value);
    else values.delete(value);
    if (values.size === 0) this.#sets.delete(key);
  }

  clear(): void {
    this.#sets.clear();
  }
}

export interface RowChange<Row> {
  readonly id: string;
  readonly before: Row | undefined;
  readonly after: Row | undefined;
}

/** Makes `known` equal to `rows`, which are immutable and compared by identity. @returns The differences. */
export function syncRows<Row>(
  known: Map<string, Row>,
  rows: readonly (readonly [id: string, row: Row])[],
): RowChange<Row>[] {
  const changes: RowChange<Row>[] = [];
  for (const [id, after] of rows) {
    const before = known.get(id);
    if (before === after) continue;
    known.set(id, after);
    changes.push({ id, before, after });
  }
  if (known.size === rows.length) return changes;
  const ids = new Set(rows.map(([id]) => id));
  for (const [id, before] of known) {
    if (ids.has(id)) continue;
    known.delete(id);
    changes.push({ id, before, after: undefined });
  }
  return changes;
}

export const sumOf = <Item>(items: readonly Item[], read: (item: Item) => number | undefined) =>
  items.reduce((total, item) => total + (read(item) ?? 0), 0);

export function addCounts<Name extends string>(
  counts: Readonly<Record<Name, number>>,
  more: Readonly<Record<string, number>>,
): Record<Name, number> {
  const sums: Record<string, number> = { ...counts };
  for (const [name, count] of Object.entries(more)) sums[name] = (sums[name] ?? 0) + count;
  return sums;
}

export function chunks<Item>(items: readonly Item[], size: number): Item[][] {
  return Array.from({ length: Math.ceil(items.length / size) }, (_, index) =>
    items.slice(index * size, (index + 1) * size),
  );
}

/** `Map.groupBy`, with a type that says that no group is empty. */
export function groupBy<Item, Key>(
  items: Iterable<Item>,
  keyOf: (item: Item) => Key,
): Map<Key, [Item, ...Item[]]> {
  return Map.groupBy(items, (item) => keyOf(item)) as Map<Key, [Item, ...Item[]]>;
}

type Defined<Fields> = { [Name in keyof Fields]?: Exclude<Fields[Name], undefined> };

export function withoutUndefined<Fields extends object>(fields: Fields): Defined<Fields> {
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  return Object.fromEntries(entries) as Defined<Fields>;
}
