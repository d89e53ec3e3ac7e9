import type {
  HardState,
  LogEntry,
  LogIndex,
  Membership,
  RaftId,
  RaftMessage,
  SnapshotMeta,
  Term,
} from '../wire/records.ts';

export type * from '../wire/records.ts';

/** Interface of the consensus core: inputs (`RaftInput`), outputs (`RaftReady`) and stored state (`RaftRestart`). */

export type RaftRole = 'follower' | 'pre_candidate' | 'candidate' | 'leader';

export type RaftInput =
  | { readonly kind: 'timeout' }
  | { readonly kind: 'message'; readonly message: RaftMessage }
  /**
   * Leader only. `ready.proposals` returns `token` with the entry's index, or with a refusal. An entry that got an
   * index may still be lost if leadership changes.
   */
  | { readonly kind: 'propose'; readonly token: number; readonly data: Uint8Array }
  /** Single-server change: adds a learner, promotes it, removes a member, or updates its context. */
  | { readonly kind: 'propose_members'; readonly token: number; readonly change: MemberChange }
  /** The `persist` with this `persistId`, and all earlier ones, are durable. */
  | { readonly kind: 'persisted'; readonly persistId: number }
  /** The state machine has applied all entries up to `index`. */
  | { readonly kind: 'applied'; readonly index: LogIndex }
  /** A snapshot of the state machine is durable: compact the log up to it, except for the last `keepEntries`. */
  | { readonly kind: 'compact'; readonly meta: SnapshotMeta; readonly keepEntries: number }
  /** Requests a linearizable read. `request` must be unique; the result is in `ready.reads`. */
  | { readonly kind: 'read'; readonly request: number }
  /** Transfers leadership to `to`, or to the most up-to-date follower. */
  | { readonly kind: 'transfer'; readonly to?: RaftId }
  /**
   * The connection to a peer is lost and its host refuses new ones: its process has ended. If it was the leader,
   * followers campaign without waiting for the election timeout.
   */
  | { readonly kind: 'peer_gone'; readonly peer: RaftId }
  /** Messages to a peer may have been lost: probe before streaming entries again. */
  | { readonly kind: 'peer_unreachable'; readonly peer: RaftId }
  /** Result of sending a snapshot requested by `ready.snapshots`. */
  | { readonly kind: 'snapshot_sent'; readonly to: RaftId; readonly ok: boolean }
  /** The disk is full, or has space again. While full, proposals are refused and a leader transfers leadership. */
  | { readonly kind: 'read_only'; readonly on: boolean }
  /** Whether all members understand `rest_heartbeat`. Off at the start. */
  | { readonly kind: 'may_rest'; readonly on: boolean }
  /** Start a campaign now. */
  | { readonly kind: 'campaign' };

export type MemberChange =
  | { readonly kind: 'add_learner'; readonly id: RaftId; readonly context: string }
  | { readonly kind: 'promote'; readonly id: RaftId }
  | { readonly kind: 'remove'; readonly id: RaftId }
  | { readonly kind: 'describe'; readonly id: RaftId; readonly context: string };

/** Reason why a proposal was not appended to any log. */
export type ProposalRefusal =
  | 'not_leader'
  /** Leadership transfer in progress: retry on the next leader. */
  | 'transferring'
  /** `uncommittedBytesMax` reached. */
  | 'overloaded'
  | 'read_only'
  /** The previous membership change, or the first entry of this term, is not committed yet. */
  | 'members_busy'
  /** Unknown member, member exists already, or no voter would remain. */
  | 'members_invalid'
  /** The learner lags by more than `learnerLagMax` entries. */
  | 'learner_behind';

export type ProposalOutcome =
  | { readonly token: number; readonly index: LogIndex; readonly term: Term }
  | { readonly token: number; readonly refused: ProposalRefusal };

/**
 * Effects to carry out, in this order:
 *
 * 1. Send `messages`. They do not depend on this member's disk.
 * 2. Write `persist` to stable storage, after those of earlier `Ready`s. When it is durable, step `persisted`, then
 *    send `persist.messages`. Several writes may share a flush.
 * 3. If `restore` is set, replace the state machine with that snapshot, before applying entries.
 * 4. Apply `committed` in order, then step `applied`. These entries are durable on this member.
 * 5. Answer `reads` whose index is applied.
 */
export interface RaftReady {
  readonly messages: readonly RaftMessage[];
  readonly persist: RaftPersist | undefined;
  /** A received snapshot, already durable. */
  readonly restore: SnapshotMeta | undefined;
  readonly committed: readonly LogEntry[];
  readonly proposals: readonly ProposalOutcome[];
  /** `index` undefined: no leader, or it was lost. Retry with a new request number. */
  readonly reads: readonly { readonly request: number; readonly index: LogIndex | undefined }[];
  /** Followers that need a snapshot. Send each the latest one, then step `snapshot_sent`. */
  readonly snapshots: readonly RaftId[];
  /** Set if the status changed. */
  readonly status: RaftStatus | undefined;
}

export interface RaftPersist {
  readonly persistId: number;
  /** Contiguous. Replaces stored entries from `entries[0].index` on. */
  readonly entries: readonly LogEntry[];
  /** Discard the stored log and restart it after this snapshot. */
  readonly reset: SnapshotMeta | undefined;
  readonly hardState: HardState | undefined;
  /** Votes and append replies: to be sent only when this write is durable. */
  readonly messages: readonly RaftMessage[];
}

export interface RaftStatus {
  readonly id: RaftId;
  readonly role: RaftRole;
  readonly term: Term;
  /** 0 if unknown. */
  readonly leader: RaftId | 0;
  readonly commitIndex: LogIndex;
  readonly members: Membership;
  /** True once an entry of the leader's term is committed; before that its commit index may lag. */
  readonly leaderReady: boolean;
  readonly readOnly: boolean;
}

/** The leader's view of a follower. */
export interface FollowerStatus {
  readonly id: RaftId;
  readonly matchIndex: LogIndex;
  readonly mode: 'probe' | 'replicate' | 'snapshot';
  /** Responded within the last election timeout. */
  readonly active: boolean;
}

/** Stored state from which a member starts. */
export interface RaftRestart {
  readonly hardState: HardState;
  /** Start of the log. `index` is 0 before the first snapshot; `members` is empty for a member that joins a group. */
  readonly snapshot: SnapshotMeta;
  /** Contiguous, from `snapshot.index + 1` on. */
  readonly entries: readonly LogEntry[];
}

/** Reasons for ignoring a peer's message; each has a counter of this name. */
export const RAFT_DROPS = [
  /** Addressed to another member, or sent by this one. */
  'misaddressed',
  /** Earlier term, and no reply is needed. */
  'stale_term',
  /** Vote request while a leader is active; expected from members that were partitioned. */
  'leader_alive',
  /** Sent as leader of a term that has another leader. */
  'second_leader',
  /** The sender is not a member. */
  'unknown_sender',
  /** Entries with gaps or invalid terms. */
  'entries_invalid',
  /** Membership that cannot be decoded, or without a voter. */
  'members_invalid',
  /** Snapshot with an invalid position, or without a voter. */
  'snapshot_invalid',
  /** Would replace a committed entry. */
  'committed_conflict',
  /** Refers to an index or read round that does not exist yet. */
  'beyond_log',
  /** Reply without a request, or not expected in this role. */
  'unexpected',
  /** Read request beyond `READS_WAITING_MAX`. */
  'reads_overflow',
] as const;

export type RaftDrop = (typeof RAFT_DROPS)[number];
export type RaftDropCounts = Record<RaftDrop, number>;

export function noDrops(): RaftDropCounts {
  return Object.fromEntries(RAFT_DROPS.map((drop) => [drop, 0])) as RaftDropCounts;
}
