import type { RaftId } from './types.ts';

/** Majority of `voters`: any two quorums share a member. */
export function quorumOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/** Largest value reached by a quorum of voters; 0 without voters. */
export function reachedByQuorum(voters: readonly RaftId[], of: (voter: RaftId) => number): number {
  if (voters.length === 0) return 0;
  const reached = voters.map(of).sort((a, b) => b - a);
  return reached[quorumOf(voters.length) - 1] as number;
}

export type VoteResult = 'won' | 'lost' | 'pending';

/** `lost`: the remaining votes cannot make a quorum. Without voters the result is `lost`. */
export function voteResult(
  voters: readonly RaftId[],
  votes: ReadonlyMap<RaftId, boolean>,
): VoteResult {
  const needed = quorumOf(voters.length);
  const granted = voters.filter((voter) => votes.get(voter) === true).length;
  const denied = voters.filter((voter) => votes.get(voter) === false).length;
  if (granted >= needed) return 'won';
  return voters.length - denied < needed ? 'lost' : 'pending';
}
