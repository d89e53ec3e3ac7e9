import { assert } from '../../../base/assert.ts';
import { decodeMembers, membersFit } from '../wire/members.ts';
import type {
  LogEntry,
  LogIndex,
  Member,
  MemberChange,
  Membership,
  RaftId,
  SnapshotMeta,
} from './types.ts';

/** A membership and the log index of its entry. */
export interface MembershipEntry {
  readonly index: LogIndex;
  readonly members: Membership;
}

/**
 * Memberships in the log. The latest is in effect, committed or not; truncating it from the log restores the previous
 * one (thesis, 4.1).
 */
export class MembershipHistory {
  /** Oldest first, starting with the membership at the log's base. Never empty. */
  #steps: MembershipEntry[];
  #voters: readonly RaftId[] = [];

  constructor(base: SnapshotMeta) {
    this.#steps = [{ index: base.index, members: base.members }];
    this.#refresh();
  }

  get current(): Membership {
    return this.#latest.members;
  }

  /** Log index of the membership in effect. */
  get index(): LogIndex {
    return this.#latest.index;
  }

  get voters(): readonly RaftId[] {
    return this.#voters;
  }

  find(id: RaftId): Member | undefined {
    return this.current.find((member) => member.id === id);
  }

  isVoter(id: RaftId): boolean {
    return this.#voters.includes(id);
  }

  /**
   * Returns whether `id` may campaign: voters, and voters whose removal is not committed yet. The entry that removes such a
   * member may be in its log only, and then no other member can win an election (thesis, 4.2.2).
   */
  isElectable(id: RaftId, commitIndex: LogIndex): boolean {
    if (this.isVoter(id)) return true;
    const before = this.index > commitIndex ? this.#steps.at(-2) : undefined;
    return before?.members.some((member) => member.id === id && member.voter) ?? false;
  }

  add(step: MembershipEntry): void {
    assert(step.index > this.index, 'memberships are added in log order');
    this.#steps.push(step);
    this.#refresh();
  }

  truncateFrom(index: LogIndex): void {
    while (this.index >= index && this.#steps.length > 1) this.#steps.pop();
    this.#refresh();
  }

  compactTo(index: LogIndex): void {
    while (this.#steps.length > 1 && (this.#steps[1] as MembershipEntry).index <= index)
      this.#steps.shift();
  }

  reset(base: SnapshotMeta): void {
    this.#steps = [{ index: base.index, members: base.members }];
    this.#refresh();
  }

  get #latest(): MembershipEntry {
    return this.#steps.at(-1) as MembershipEntry;
  }

  #refresh(): void {
    this.#voters = this.current.filter(({ voter }) => voter).map(({ id }) => id);
  }
}

/** Memberships among `entries`; `undefined` if one is invalid. */
export function membershipsIn(entries: readonly LogEntry[]): MembershipEntry[] | undefined {
  const steps: MembershipEntry[] = [];
  for (const { index, kind, data } of entries) {
    if (kind !== 'members') continue;
    const members = decodeMembers(data);
    if (members === undefined || !hasVoter(members)) return undefined;
    steps.push({ index, members });
  }
  return steps;
}

/** A group without voters could never commit anything again. */
export function hasVoter(members: Membership): boolean {
  return members.some(({ voter }) => voter);
}

/**
 * Applies a single-server change: at most one voter is added or removed, so that quorums before and after the change
 * share a member. `undefined` if the change is invalid or has no effect.
 */
export function applyChange(members: Membership, change: MemberChange): Membership | undefined {
  const next = changeUnchecked(members, change);
  return next !== undefined && hasVoter(next) && membersFit(next) ? next : undefined;
}

function changeUnchecked(members: Membership, change: MemberChange): Membership | undefined {
  const { id } = change;
  const old = members.find((member) => member.id === id);
  const replaced = (by: Partial<Member>) =>
    members.map((member) => (member.id === id ? { ...member, ...by } : member));
  if (change.kind === 'add_learner') {
    if (old !== undefined) return undefined;
    return [...members, { id, voter: false, context: change.context }];
  }
  if (old === undefined) return undefined;
  if (change.kind === 'remove') return members.filter((member) => member.id !== id);
  if (change.kind === 'describe')
    return old.context === change.context ? undefined : replaced({ context: change.context });
  return old.voter ? undefined : replaced({ voter: true });
}
