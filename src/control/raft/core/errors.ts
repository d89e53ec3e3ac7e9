import { AgentError } from '../../../base/error.ts';
import type { ProposalRefusal, RaftId } from './types.ts';

/** Errors of the log, snapshot and key files. */
export type RaftStorageErrorDetail =
  /** Not retryable: acknowledged data is damaged. Rejoin the group, or restore a copy. */
  | {
      readonly code: 'RAFT_STORAGE_CORRUPT';
      readonly file: string;
      readonly offsetBytes: number;
      readonly damage: string;
    }
  /** A retry does not help: a newer version wrote the file. */
  | { readonly code: 'RAFT_STORAGE_SCHEMA'; readonly file: string; readonly version: number }
  /** The keys are locked: unlock with the operator's key. */
  | { readonly code: 'RAFT_STORAGE_LOCKED'; readonly file: string }
  /** Wrong unlock key, or a file of another manager. */
  | { readonly code: 'RAFT_STORAGE_KEY'; readonly file: string }
  /** Disk full; nothing was changed. Retry when there is space. */
  | { readonly code: 'RAFT_STORAGE_FULL'; readonly file: string };

/** A failure to read or write Raft's persistent state. */
export class RaftStorageError extends AgentError<RaftStorageErrorDetail> {}

export function corrupt(file: string, offsetBytes: number, what: string): RaftStorageError {
  const damage = `${what} in ${file} at byte ${offsetBytes}`;
  return new RaftStorageError(
    { code: 'RAFT_STORAGE_CORRUPT', file, offsetBytes, damage },
    `${damage}; if the swarm has other managers, remove this one and let it join again, otherwise restore its data folder from a backup`,
  );
}

export function newerSchema(file: string, version: number): RaftStorageError {
  return new RaftStorageError(
    { code: 'RAFT_STORAGE_SCHEMA', file, version },
    `${file} has format version ${version}, written by a newer version of shoal; start that version`,
  );
}

export function locked(file: string): RaftStorageError {
  return new RaftStorageError(
    { code: 'RAFT_STORAGE_LOCKED', file },
    'the swarm is encrypted and needs to be unlocked before it can be used; run "docker swarm unlock" with the unlock key',
  );
}

export function wrongKey(file: string, what: string): RaftStorageError {
  return new RaftStorageError({ code: 'RAFT_STORAGE_KEY', file }, what);
}

export function diskFull(file: string, cause?: unknown): RaftStorageError {
  return new RaftStorageError(
    { code: 'RAFT_STORAGE_FULL', file },
    `disk full: cannot write ${file}; free space, then try again`,
    { cause },
  );
}

/** Errors of proposals, reads and membership changes. */
export type RaftErrorDetail =
  /** Not proposed. Retry on `leader`; if it is 0, the leader is unknown or about to change: retry later. */
  | { readonly code: 'RAFT_NOT_LEADER'; readonly leader: RaftId | 0 }
  /** Proposed, but the leader changed or this member closed first. The entry may be committed, now or later. */
  | { readonly code: 'RAFT_OUTCOME_UNKNOWN' }
  /** Proposed, and another entry was committed at its index: safe to propose again. */
  | { readonly code: 'RAFT_LOST' }
  /** Not accepted: too many pending requests. Retry later. */
  | { readonly code: 'RAFT_OVERLOADED' }
  /** Not proposed: the leader's disk is full. */
  | { readonly code: 'RAFT_READ_ONLY' }
  /** Membership unchanged. Retry later for `members_busy` and `learner_behind`. */
  | { readonly code: 'RAFT_MEMBERS'; readonly reason: ProposalRefusal }
  /** A read was not confirmed in time: there may be no quorum. */
  | { readonly code: 'RAFT_NO_LEADER' }
  /** Not done within `waitedMs`; may still happen. */
  | { readonly code: 'RAFT_TIMEOUT'; readonly waitedMs: number }
  /** This member is closed or has failed. */
  | { readonly code: 'RAFT_CLOSED' }
  /** Not retryable. */
  | { readonly code: 'RAFT_TOO_LARGE'; readonly sizeBytes: number; readonly sizeBytesMax: number }
  /** Not retryable: the stored snapshot is missing, or too old for the stored log. */
  | { readonly code: 'RAFT_SNAPSHOT_MISSING'; readonly damage?: string };

/** A Raft operation that was rejected or could not complete. */
export class RaftError extends AgentError<RaftErrorDetail> {}

export function closedError(): RaftError {
  return new RaftError({ code: 'RAFT_CLOSED' }, 'this manager is shutting down; use another one');
}

export function unknownOutcome(): RaftError {
  return new RaftError(
    { code: 'RAFT_OUTCOME_UNKNOWN' },
    'the leader changed before the change was confirmed; check whether it was applied',
  );
}

export function lostError(): RaftError {
  return new RaftError({ code: 'RAFT_LOST' }, 'the change was lost in a leader change; try again');
}

export function timeoutError(action: string, waitedMs: number): RaftError {
  return new RaftError(
    { code: 'RAFT_TIMEOUT', waitedMs },
    `${action} timed out after ${waitedMs} ms; try again`,
  );
}

/** @param leader The leader known when the proposal was refused; 0 if none. */
export function refusalError(refused: ProposalRefusal, leader: RaftId | 0): RaftError {
  switch (refused) {
    case 'not_leader':
      return new RaftError(
        { code: 'RAFT_NOT_LEADER', leader },
        'this manager is not the leader; retry on the leader',
      );
    case 'transferring':
      return new RaftError(
        { code: 'RAFT_NOT_LEADER', leader: 0 },
        'a leadership transfer is in progress; try again shortly',
      );
    case 'overloaded':
      return new RaftError(
        { code: 'RAFT_OVERLOADED' },
        'too many uncommitted changes; try again shortly',
      );
    case 'read_only':
      return new RaftError(
        { code: 'RAFT_READ_ONLY' },
        "the leader's disk is full; free space, then try again",
      );
    case 'members_busy':
      return membersError(refused, 'another change of the managers is in progress; try again');
    case 'members_invalid':
      return membersError(
        refused,
        "invalid change of the managers; check the list of managers with 'shoal node ls'",
      );
    case 'learner_behind':
      return membersError(refused, 'the new manager has not caught up yet; try again');
  }
}

function membersError(reason: ProposalRefusal, message: string): RaftError {
  return new RaftError({ code: 'RAFT_MEMBERS', reason }, message);
}
