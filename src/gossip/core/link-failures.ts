export interface LinkFailure {
  /**
   * `stalled`: an open connection is in TCP backoff. `closed`: no dial has ended since the connection was lost. The
   * others are the results of the latest direct dial.
   */
  readonly cause: 'stalled' | 'closed' | 'dropped' | 'refused' | 'unroutable' | 'handshake';
  /** Unknown unless the connection should have been open all that time. */
  readonly ageMs: number | undefined;
}

/** Remembers since when, and why, this member lacks a connection to each of the others. */
export class LinkFailures {
  #expectedSinceMs = new Map<string, number>();
  readonly #causes = new Map<string, LinkFailure['cause']>();

  /** Sets the members that are up and should always be connected. Time before that does not count. */
  expect(members: readonly string[], nowMs: number): void {
    const before = this.#expectedSinceMs;
    this.#expectedSinceMs = new Map(members.map((id) => [id, before.get(id) ?? nowMs]));
  }

  /** Forgets the members that were removed from the swarm. */
  retain(admitted: ReadonlyMap<string, unknown>): void {
    for (const id of this.#causes.keys()) if (!admitted.has(id)) this.#causes.delete(id);
  }

  onDialFailed(member: string, cause: LinkFailure['cause']): void {
    this.#causes.set(member, cause);
  }

  onDisconnected(member: string, nowMs: number): void {
    this.#causes.delete(member);
    if (this.#expectedSinceMs.has(member)) this.#expectedSinceMs.set(member, nowMs);
  }

  /** Describes a member that is not connected. */
  describe(member: string, nowMs: number): LinkFailure {
    const sinceMs = this.#expectedSinceMs.get(member);
    const ageMs = sinceMs === undefined ? undefined : nowMs - sinceMs;
    return { cause: this.#causes.get(member) ?? 'closed', ageMs };
  }
}
