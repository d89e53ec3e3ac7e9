import { SILENT_MEMBERS_MAX, type SilentMember } from '../wire/round.ts';

/** This many members can become silent at once, and then one in each interval. */
const BURST_MEMBERS = 3;
export const SILENCE_INTERVAL_MS = 5000;
const INCARNATION_MAX = 0xffff_ffff;

/**
 * Lists the members that did not answer a round, on any node. Every request carries the list of its origin, so that
 * a frozen agent costs the whole swarm one timeout. As in SWIM, only the member itself ends that, by a higher
 * incarnation.
 *
 * Each entry costs every member two rounds. Many in a short time mean that the swarm is overloaded, which those rounds
 * would prolong, or a partition, which is left to the failure detector. Every node therefore limits their rate by all
 * entries that it has seen.
 */
export class SilentMembers {
  readonly #self: string;
  readonly #incarnations = new Map<string, number>();
  readonly #silent = new Set<string>();
  /** This time advances by one interval for each new entry (GCRA). */
  #pacedUntilMs = Number.NEGATIVE_INFINITY;
  #hasChanged = false;

  constructor(self: string) {
    this.#self = self;
  }

  get ids(): ReadonlySet<string> {
    return this.#silent;
  }

  /** From this time on, this node may find another member silent. */
  get nextFindingMs(): number {
    return this.#pacedUntilMs - (BURST_MEMBERS - 1) * SILENCE_INTERVAL_MS;
  }

  incarnationOf(id: string): number {
    return this.#incarnations.get(id) ?? 0;
  }

  list(): readonly SilentMember[] {
    return Array.from(this.#silent, (id) => ({ id, incarnation: this.incarnationOf(id) }));
  }

  /** @returns Whether the member was added. */
  add({ id, incarnation }: SilentMember, nowMs: number): boolean {
    // The member could never refute this, so one false entry would exclude it from all later waits.
    if (incarnation >= INCARNATION_MAX) return false;
    if (incarnation < this.incarnationOf(id)) return false;
    this.#incarnations.set(id, incarnation);
    if (this.#silent.has(id) || this.#silent.size >= SILENT_MEMBERS_MAX) return false;
    this.#silent.add(id);
    this.#pacedUntilMs = Math.max(this.#pacedUntilMs, nowMs) + SILENCE_INTERVAL_MS;
    this.#hasChanged = true;
    return true;
  }

  /** Notes the incarnation of a request's origin. */
  hear(id: string, incarnation: number): void {
    if (incarnation <= this.incarnationOf(id)) return;
    this.#incarnations.set(id, incarnation);
    if (this.#silent.delete(id)) this.#hasChanged = true;
  }

  /** Raises this member's incarnation above the one in which another has found it silent. @returns Whether it was not yet. */
  refute(incarnation: number): boolean {
    const before = this.incarnationOf(this.#self);
    this.hear(this.#self, Math.min(incarnation + 1, INCARNATION_MAX));
    return this.incarnationOf(this.#self) > before;
  }

  retain(isMember: (id: string) => boolean): void {
    for (const id of this.#incarnations.keys()) {
      if (id === this.#self || isMember(id)) continue;
      this.#incarnations.delete(id);
      if (this.#silent.delete(id)) this.#hasChanged = true;
    }
  }

  /** Returns whether the list has changed since the last call. */
  takeHasChanged(): boolean {
    const hasChanged = this.#hasChanged;
    this.#hasChanged = false;
    return hasChanged;
  }
}
