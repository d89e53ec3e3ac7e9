import type { MessageBody } from '../wire/records.js';
import type { RaftConfig } from './config.js';
import type { RaftLog } from './log.js';
import type { MembershipHistory } from './membership.js';
import type { PendingWrites } from './pending-writes.js';
import type { LogIndex, RaftId, Term } from './types.js';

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
