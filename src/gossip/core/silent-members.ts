import { SILENT_MEMBERS_MAX, type SilentMember } from '../wire/round.js';

/**
 * Lists the members that did not answer a round, on any node. Every request carries the list of its origin, so that
 * a frozen agent costs the whole swarm one timeout. As in SWIM, only the member itself ends that, by a higher
 * incarnation.
 *
 * More silent members than the list holds are a partition, which is left to the failure detector.
 */
export class SilentMembers {
  readonly #self: string;
  readonly #incarnations = new Map<string, number>();
  readonly #silent = new Set<string>();
  #hasChanged = false;

  constructor(self: string) {
    this.#self = self;
  }

  get ids(): ReadonlySet<string> {
    return this.#silent;
  }

  incarnationOf(id: string): number {
    return this.#incarnations.get(id) ?? 0;
  }

  list(): readonly SilentMember[] {
    return Array.from(this.#silent, (id) => ({ id, incarnation: this.incarnationOf(id) }));
  }

  /** @returns Whether the member was added. */
  add({ id, incarnation }: SilentMember): boolean {
    if (incarnation < this.incarnationOf(id)) return false;
    this.#incarnations.set(id, incarnation);
    if (this.#silent.has(id) || this.#silent.size >= SILENT_MEMBERS_MAX) return false;
    this.#silent.add(id);
    this.#hasChanged = true;
    return true;
  }

  /** Notes the incarnation of a request's origin. */
  hear(id: string, incarnation: number): void {
    if (incarnation <= this.incarnationOf(id)) return;
    this.#incarnations.set(id, incarnation);
    if (this.#silent.delete(id)) this.#hasChanged = true;
  }

  /** Raises this member's incarnation above the one in which another has found it silent. */
  refute(incarnation: number): void {
    this.hear(this.#self, Math.min(incarnation + 1, 0xffff_ffff));
  }

  /** Forgets the members that have died or left. */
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
