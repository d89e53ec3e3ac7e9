import { dropOldest } from '../../../base/collections.ts';

/** The last `max` distinct keys, to log a repeated event once. */
export class RecentKeys {
  readonly #max: number;
  readonly #keys = new Set<string>();

  constructor(max: number) {
    this.#max = max;
  }

  /** @returns False if `key` is among the last ones. */
  add(key: string): boolean {
    if (this.#keys.has(key)) return false;
    dropOldest(this.#keys.add(key), this.#max);
    return true;
  }
}
