import type { Manager, RaftReport } from '../../control/index.ts';

const ASK_MS_MAX = 2_000;

export interface RecoveryReport {
  readonly hasLeader: boolean;
  readonly quorum: { readonly voters: number; readonly needed: number; readonly reachable: number };
  readonly self: RaftReport;
  /** The same for the other managers, or the reason why one did not answer. */
  readonly others: readonly unknown[];
  /** Id of the reachable manager with the most recent log. */
  readonly best: string;
  readonly advice: string;
}

/** Compares the logs of all reachable managers, to find the one to recover the swarm from. */
export async function explainRecovery(manager: Manager): Promise<RecoveryReport> {
  const self = manager.group.raftReport();
  const others = await manager.group.peerReports(ASK_MS_MAX);
  const reachable = [self, ...others.filter(hasLog)];
  const voters = self.members.filter(({ voter }) => voter).length;
  const needed = Math.floor(voters / 2) + 1;
  const [best = self] = reachable.toSorted(
    // The order in which raft compares logs (§5.4.1 of the paper): the last entry's term, then its index.
    (a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex,
  );
  const hasLeader = reachable.some(({ leader }) => leader !== 0);
  return {
    hasLeader,
    quorum: { voters, needed, reachable: reachable.length },
    self,
    others,
    best: best.nodeId,
    advice: adviceOf(
      hasLeader,
      reachable.length >= needed,
      best.nodeId === self.nodeId,
      best.address,
    ),
  };
}

function adviceOf(
  hasLeader: boolean,
  hasQuorum: boolean,
  isBest: boolean,
  bestAddress: string,
): string {
  if (hasLeader) return 'the managers have a leader: no recovery needed';
  if (hasQuorum) return 'a quorum of managers is reachable: wait for them to elect a leader';
  if (!isBest)
    return `the manager at ${bestAddress} has a more recent log: recover there, or its latest changes are lost`;
  return 'restart the other managers if possible. If they are lost, make this node the only manager: shoal recover --force';
}

function hasLog(answer: unknown): answer is RaftReport {
  return typeof answer === 'object' && answer !== null && 'lastIndex' in answer;
}
