/** A BPF hash map. Each change of an entry is atomic. */
export interface ByteMap {
  entries(): Iterable<readonly [Buffer, Buffer]>;
  set(key: Buffer, value: Buffer): void;
  delete(key: Buffer): void;
}

const textOf = (bytes: Buffer) => bytes.toString('latin1');

/**
 * Writes to a map only what differs from its contents.
 *
 * An entry is either *own*, if this process has written it, or *adopted* from an earlier process. Adopted entries stay
 * until they are written again or until `settle`, because a starting process learns its tables piece by piece, and
 * packets must flow meanwhile.
 */
export class Mirror {
  readonly #map: ByteMap;
  readonly #own = new Map<string, string>();
  readonly #adopted = new Map<string, string>();

  constructor(map: ByteMap) {
    this.#map = map;
    for (const [key, value] of map.entries()) this.#adopted.set(textOf(key), textOf(value));
  }

  get hasAdopted(): boolean {
    return this.#adopted.size > 0;
  }

  has(key: Buffer): boolean {
    return this.#own.has(textOf(key)) || this.#adopted.has(textOf(key));
  }

  /** @param value `undefined` deletes the entry, unless it is adopted. */
  write(key: Buffer, value: Buffer | undefined): void {
    const id = textOf(key);
    if (value === undefined) {
      if (this.#own.delete(id)) this.#map.delete(key);
      return;
    }
    const text = textOf(value);
    if ((this.#own.get(id) ?? this.#adopted.get(id)) !== text) this.#map.set(key, value);
    this.#own.set(id, text);
    this.#adopted.delete(id);
  }

  /** Deletes the entry, also if it is adopted. */
  delete(key: Buffer): void {
    const id = textOf(key);
    if (this.#own.delete(id) || this.#adopted.delete(id)) this.#map.delete(key);
  }

  /** Makes these the only entries. */
  replace(entries: readonly (readonly [Buffer, Buffer])[]): void {
    for (const [id, text] of this.#own) this.#adopted.set(id, text);
    this.#own.clear();
    for (const [key, value] of entries) this.write(key, value);
    this.settle();
  }

  /** Deletes the adopted entries that were not set again. @param isStale Only those that it selects. */
  settle(isStale?: (key: Buffer, value: Buffer) => boolean): void {
    for (const [id, text] of this.#adopted) {
      const key = Buffer.from(id, 'latin1');
      if (isStale?.(key, Buffer.from(text, 'latin1')) === false) continue;
      this.#map.delete(key);
      this.#adopted.delete(id);
    }
  }
}
