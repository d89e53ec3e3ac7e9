import type { Duplex } from 'node:stream';
import type { Logger } from '../../../base/logger.ts';
import type {
  FollowerStatus,
  LogIndex,
  Member,
  RaftDropCounts,
  RaftId,
  RaftStatus,
  Term,
} from '../core/types.ts';
import type { StateMachine } from './applier.ts';
import type { Snapshotter } from './snapshotter.ts';
import type { RaftStorage, StorageStats } from './storage/storage.ts';
import type { PeerStatus } from './transport/peer.ts';
import type { SnapshotReceiver } from './transport/snapshot-receiver.ts';
import type { SnapshotSender } from './transport/snapshot-sender.ts';
import type { TransportDrop } from './transport/transport.ts';

/** Purpose of a connection between members: messages, or one snapshot. */
export type RaftPurpose = 'log' | 'snapshot';

export interface RaftNodeConfig {
  readonly id: RaftId;
  /** Closed by the node. */
  readonly storage: RaftStorage;
  readonly machine: StateMachine;
  readonly log: Logger;
  /**
   * Opens an authenticated connection. Must reject with the cause: ECONNREFUSED means that the peer's process ended.
   */
  readonly dial: (member: Member, purpose: RaftPurpose, signal: AbortSignal) => Promise<Duplex>;
  /** Followers campaign after 1 to 2 times this without contact from a leader. Default 500. */
  readonly electionTimeoutMs?: number;
  /** Default 100. */
  readonly heartbeatMs?: number;
  /** Whether all members understand `rest_heartbeat`, so that an idle leader may slow down. Polled; default false. */
  readonly mayRest?: () => boolean;
  /** Entries, or bytes of entries, after which a snapshot is taken. Defaults 10,000 and 64 MiB. A function is called for each decision. */
  readonly snapshotEntries?: number | (() => number | undefined);
  readonly snapshotBytes?: number;
  /** Entries kept in the log before a snapshot, for slow followers. Default 500. */
  readonly keepEntries?: number;
  /** Called on an unrecoverable error. The node has stopped, and the process must exit. */
  readonly onFatal: (error: Error) => void;
}

export interface RaftNodeStatus extends RaftStatus {
  readonly lastIndex: LogIndex;
  /** Term of the last entry. */
  readonly lastTerm: Term;
  readonly appliedIndex: LogIndex;
  /** Empty unless this member is the leader. */
  readonly followers: readonly FollowerStatus[];
  readonly peers: readonly PeerStatus[];
  readonly storage: StorageStats;
  /** Pending proposals and reads. */
  readonly proposals: number;
  readonly reads: number;
  readonly snapshots: ReturnType<Snapshotter['stats']> & {
    readonly sending: ReturnType<SnapshotSender['stats']>;
    readonly receiving: ReturnType<SnapshotReceiver['stats']>;
  };
  /** Unsent messages and closed connections by reason. */
  readonly dropped: Readonly<Partial<Record<TransportDrop, number>>>;
  /** Ignored messages by reason. */
  readonly ignored: Readonly<RaftDropCounts>;
  /** Number of event loop stalls while leader. */
  readonly stalls: number;
}
