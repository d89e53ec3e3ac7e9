import type { Prng } from '../../base/prng.ts';
import type { MemberId } from '../wire/update.ts';

/**
 * Round-robin over a shuffled list that is reshuffled after each pass (SWIM §4.3). Each member is
 * probed within two passes, at an unpredictable time.
 */
export class ProbeOrder {
  readonly #prng: Prng;
  readonly #list: MemberId[] = [];
  readonly #known = new Set<MemberId>();
  #next = 0;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  /**
   * Inserts at a random position in the rest of the pass, so that new members are not always last.
   */
  add(member: MemberId): void {
    if (this.#known.has(member)) return;
    this.#known.add(member);
    this.#list.push(member);
    const last = this.#list.length - 1;
    const position = this.#next + this.#prng.nextBelow(last + 1 - this.#next);
    this.#list[last] = this.#list[position] as MemberId;
    this.#list[position] = member;
  }

  /** The entry is removed from the list when `next` reaches it. */
  remove(member: MemberId): void {
    this.#known.delete(member);
  }

  next(): MemberId | undefined {
    for (let looked = 0; looked <= this.#list.length; looked++) {
      if (this.#next >= this.#list.length) this.#wrap();
      const member = this.#list[this.#next];
      this.#next += 1;
      if (member !== undefined && this.#known.has(member)) return member;
    }
    return undefined;
  }

  #wrap(): void {
    this.#list.length = 0;
    this.#list.push(...this.#known);
    this.#prng.shuffle(this.#list);
    this.#next = 0;
  }
}
