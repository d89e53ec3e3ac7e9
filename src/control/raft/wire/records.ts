import type { Brand } from '../../../base/brand.ts';

/** Records shared by messages and storage. Terms and indexes start at 1; 0 means none. */

/** Random, below 2^48, and never reused after the member is removed. */
export type RaftId = Brand<number, 'RaftId'>;
export type Term = number;
export type LogIndex = number;

/** `noop`: first entry of a new leader. `members`: `data` is a membership, encoded by `wire/members.ts`. */
export type EntryKind = 'noop' | 'command' | 'members';

export interface LogEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}

/** Must be durable before any message that depends on it is sent (Raft paper, figure 2). */
export interface HardState {
  readonly term: Term;
  /** Member voted for in `term`; 0 if none. */
  readonly vote: RaftId | 0;
  /** May lag: the commit index is re-established after a restart. */
  readonly commitIndex: LogIndex;
}

export interface Member {
  readonly id: RaftId;
  /** False for a learner: receives the log, but has no vote. */
  readonly voter: boolean;
  /** Node id and address, for dialling the member. Opaque to the core. */
  readonly context: string;
}

/** A membership is in effect once it is appended to the log, committed or not (thesis, 4.1). */
export type Membership = readonly Member[];

/** Position and membership at the last entry that a snapshot covers. */
export interface SnapshotMeta {
  readonly index: LogIndex;
  readonly term: Term;
  readonly members: Membership;
}

interface Envelope {
  readonly from: RaftId;
  readonly to: RaftId;
  readonly term: Term;
}

export type RaftMessage = Envelope &
  (
    | {
        /** A `pre_vote` carries the next term, and changes no state of the receiver (thesis, 9.6). */
        readonly kind: 'pre_vote' | 'vote';
        readonly lastIndex: LogIndex;
        readonly lastTerm: Term;
        /** The leader asked for this election: voters ignore that they have an active leader. */
        readonly transfer: boolean;
      }
    | { readonly kind: 'pre_vote_reply' | 'vote_reply'; readonly granted: boolean }
    | {
        readonly kind: 'append';
        readonly prevIndex: LogIndex;
        readonly prevTerm: Term;
        readonly entries: readonly LogEntry[];
        readonly commitIndex: LogIndex;
      }
    | {
        readonly kind: 'append_reply';
        /** Accepted: last matching index, durable on the follower. Rejected: `prevIndex` of the append. */
        readonly index: LogIndex;
        readonly accepted: boolean;
        /** Rejected: last position of the follower's log that may match. Accepted: 0. */
        readonly hintIndex: LogIndex;
        readonly hintTerm: Term;
      }
    | {
        readonly kind: 'heartbeat';
        /** `commitIndex` is at most the follower's match index. */
        readonly commitIndex: LogIndex;
        /** Latest read round, confirmed by the reply; 0 if none. Never reused within a term. */
        readonly readRound: number;
      }
    /** A `heartbeat` whose successor may take half an election timeout. */
    | {
        readonly kind: 'rest_heartbeat';
        readonly commitIndex: LogIndex;
        readonly readRound: number;
      }
    | { readonly kind: 'heartbeat_reply'; readonly readRound: number }
    /** Created on the receiving member once the snapshot is durable there. */
    | { readonly kind: 'snapshot'; readonly meta: SnapshotMeta }
    | { readonly kind: 'timeout_now' }
    /** `request` is chosen by the follower and never reused. */
    | { readonly kind: 'read_index'; readonly request: number }
    | { readonly kind: 'read_index_reply'; readonly request: number; readonly index: LogIndex }
  );

type Body<Message> = Message extends unknown ? Omit<Message, 'from' | 'to' | 'term'> : never;

/** A message without its envelope. */
export type MessageBody = Body<RaftMessage>;
