import { setTimeout as delay } from 'node:timers/promises';

/** A view waits this long for a new answer if it has an older one. */
const REFRESH_WAIT_MS = 300;
/** An answer that no view has wanted for this long is too old to show, and is forgotten. */
const UNUSED_MS = 10_000;
const KEYS_MAX = 64;

interface Entry<Value> {
  readonly expiry: NodeJS.Timeout;
  last?: { readonly value: Value; readonly atMs: number };
  pending?: Promise<Value> | undefined;
}

/** Keeps the answers of other nodes while a browser asks, so that viewers share them and a silent node delays no view. */
export class ResponseCache<Value> {
  readonly #entries = new Map<string, Entry<Value>>();

  /** @param freshMs An answer that is younger than this is used without asking again. */
  async get(key: string, freshMs: number, ask: () => Promise<Value>): Promise<Value> {
    const entry = this.#entries.get(key) ?? this.#add(key);
    entry.expiry.refresh();
    const { last } = entry;
    if (last !== undefined && performance.now() - last.atMs < freshMs) return last.value;
    entry.pending ??= this.#renew(entry, ask());
    if (last === undefined) return entry.pending;
    return Promise.race([entry.pending, delay(REFRESH_WAIT_MS, last.value)]);
  }

  async #renew(entry: Entry<Value>, answer: Promise<Value>): Promise<Value> {
    try {
      entry.last = { value: await answer, atMs: performance.now() };
      return entry.last.value;
    } catch (error) {
      delete entry.last;
      throw error;
    } finally {
      entry.pending = undefined;
    }
  }

  #add(key: string): Entry<Value> {
    for (const [oldest, { expiry }] of this.#entries) {
      if (this.#entries.size < KEYS_MAX) break;
      clearTimeout(expiry);
      this.#entries.delete(oldest);
    }
    const entry = { expiry: setTimeout(() => this.#entries.delete(key), UNUSED_MS).unref() };
    this.#entries.set(key, entry);
    return entry;
  }
}
