import { assert } from '../../../base/assert.ts';
import type { RaftId } from './types.ts';

/** Times in milliseconds, sizes in bytes. */
export interface RaftConfig {
  readonly id: RaftId;
  /**
   * Seeds election timeouts and read request numbers. Must differ at every start: otherwise a late answer to
   * a read of the previous run could confirm a new one.
   */
  readonly seed: number;
  /** Followers campaign after 1 to 2 times this without contact from a leader. */
  readonly electionTimeoutMs: number;
  readonly heartbeatMs: number;
  /** Entry bytes per append message. */
  readonly appendBytesMax: number;
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
  readonly uncommittedBytesMax: number;
  /** Applied entries that stay in memory although no follower is known to need them: 1 to 2 times this. */
  readonly tailBytes: number;
  /** Largest lag, in entries, at which a learner may be promoted. */
  readonly learnerLagMax: number;
}

/**
 * Defaults for managers a few milliseconds apart: one election timeout spans several heartbeats, one heartbeat
 * several round trips. The inflight window allows 40 MB/s at a round trip of 100 ms.
 */
const DEFAULTS = {
  electionTimeoutMs: 500,
  heartbeatMs: 100,
  appendBytesMax: 262_144,
  inflightMessagesMax: 256,
  inflightBytesMax: 4_194_304,
  uncommittedBytesMax: 67_108_864,
  tailBytes: 1_048_576,
  learnerLagMax: 100,
} satisfies Partial<RaftConfig>;

export function raftConfig(
  own: { readonly id: RaftId; readonly seed: number } & Partial<RaftConfig>,
): RaftConfig {
  const config = { ...DEFAULTS, ...own };
  validate(config);
  return config;
}

/** @throws AssertionFailed: the configuration comes from our own code, so an invalid one is a bug. */
export function validate(config: RaftConfig): void {
  const { electionTimeoutMs, heartbeatMs } = config;
  assert(config.id > 0 && config.id < 2 ** 48, 'raft id is in (0, 2^48)');
  assert(heartbeatMs >= 1, 'heartbeatMs is at least 1');
  assert(electionTimeoutMs >= 2 * heartbeatMs, 'one lost heartbeat starts no election');
  assert(config.appendBytesMax > 0, 'appendBytesMax is positive');
  assert(
    config.inflightMessagesMax > 0 && config.inflightBytesMax > 0,
    'inflight window is positive',
  );
  assert(config.uncommittedBytesMax > 0, 'uncommittedBytesMax is positive');
  assert(config.tailBytes > 0, 'tailBytes is positive');
  assert(config.learnerLagMax >= 0, 'learnerLagMax is not negative');
}
