import { AgentClient } from '../../cli/client/agent-client.ts';
import { usage } from '../../cli/error.ts';
import { addFaults, removeFaults } from '../../faults/cli.ts';
import { CLIENTS } from '../core/metrics.ts';
import type { BenchNode } from './nodes.ts';
import { failedPercent, type ResultRow, setLatency } from './result.ts';
import { type BenchSession, benchFailure } from './session.ts';

const TRIALS_PER_MANAGER = 3;
/** Time for the writers to start before the leader is cut off, and their time in all, unless a write is pending. */
const CUT_AFTER_MS = 3000;
const WRITE_MS = 5000;
/** Ends the fault if this process cannot. */
const CUT_MS_MAX = 15_000;

export async function benchControl(
  session: BenchSession,
  managers: readonly BenchNode[],
): Promise<void> {
  const { durationMs, failover } = session.settings;
  if (failover) await leaderAndFollowers(session);
  session.needsTime(TRIALS_PER_MANAGER * managers.length * durationMs);
  const measured = managers.map((node) => ({ node, row: session.addRow(node) }));
  for (const [i, { node, row }] of measured.entries()) {
    session.progress(`writes and reads on ${node.name}, ${i + 1} of ${managers.length}`);
    const trial = async (load: string, kind: 'write' | 'read', clients: number) => {
      const result = await session.controlTrial(node, { kind, clients, durationMs });
      setLatency(row, load, result);
      return result;
    };
    await session.attempt(row, async () => {
      const single = await trial('idle', 'write', 1);
      const many = await trial('loaded', 'write', CLIENTS.control);
      row.values['writes'] = many.value;
      row.values['errors'] = failedPercent(single, many, await trial('read', 'read', 1));
    });
  }
  if (failover) await measureFailover(session, measured);
}

/** @throws CliError unless the swarm keeps its quorum without the leader. */
async function leaderAndFollowers({ client }: BenchSession) {
  const managers = (await client.get('/nodes')).filter(({ ManagerStatus }) => ManagerStatus);
  const leader = managers.find(({ ManagerStatus }) => ManagerStatus?.Leader)?.ID;
  const followers = managers.flatMap(({ ID, ManagerStatus }) =>
    ID !== leader && ManagerStatus?.Reachability === 'reachable' ? ID : [],
  );
  if (leader === undefined || followers.length <= managers.length / 2)
    throw usage(
      "--failover needs a majority of the managers reachable without the leader: see 'shoal node ls'",
    );
  return { leader, followers };
}

/** Drops the leader's control traffic, as if its host were lost; tasks and their traffic are not affected. */
async function measureFailover(
  session: BenchSession,
  measured: readonly { node: BenchNode; row: ResultRow }[],
): Promise<void> {
  const { leader, followers } = await leaderAndFollowers(session);
  const writers = measured.filter(({ node }) => followers.includes(node.id));
  if (writers.length === 0)
    throw usage(
      '--failover is measured on followers: add a manager that is not the leader to --nodes',
    );
  session.progress('cutting off the leader');
  // Use a new client: the session's is aborted by an interruption, after which the fault must still be removed.
  const client = new AgentClient(session.client.socketPath);
  const [fault] = await addFaults(client, [
    {
      fault: `partition ${leader}|${followers.join()}`,
      plane: 'control',
      after: `${CUT_AFTER_MS}ms`,
      for: `${CUT_MS_MAX}ms`,
    },
  ]);
  try {
    await Promise.all(
      writers.map(async ({ node, row }) => {
        const trial = { kind: 'write', clients: 1, durationMs: WRITE_MS } as const;
        const { latency } = await session.controlTrial(node, trial);
        const { raft } = await session.client.call('GET', `/shoal/v1/nodes/${node.id}/status`);
        if (raft?.leader === leader)
          throw benchFailure(
            `${node.name} saw no new leader: check the managers with 'shoal status'`,
          );
        row.values['failover'] = latency?.max;
      }),
    );
  } finally {
    await removeFaults(client, [fault!.id]);
  }
}
