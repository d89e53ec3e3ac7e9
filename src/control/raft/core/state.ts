import type { MessageBody } from '../wire/records.ts';
import type { RaftConfig } from './config.ts';
import type { RaftLog } from './log.ts';
import type { MembershipHistory } from './membership.ts';
import type { PendingWrites } from './pending-writes.ts';
import type { LogIndex, RaftId, Term } from './types.ts';

/** State that a member has in every role. */
export interface RaftState {
  readonly config: RaftConfig;
  readonly log: RaftLog;
  readonly members: MembershipHistory;
  readonly writes: PendingWrites;
  term: Term;
  /** Member voted for in `term`; 0 if none. */
  vote: RaftId | 0;
  /** 0 if unknown. */
  leader: RaftId | 0;
  /** Never decreases. */
  commitIndex: LogIndex;
  /** Set while the disk is full. */
  readOnly: boolean;
  /** All members understand `rest_heartbeat`. */
  mayRest: boolean;
}

export interface Outbox {
  send(to: RaftId, body: MessageBody): void;
}
