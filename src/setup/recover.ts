import type { RecoveryReport } from '../agent/swarm/recovery-report.ts';
import type { ShoalCommand } from '../cli/command-tree.ts';
import { refusedWith } from '../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../cli/flags.ts';
import { formatTable, printJson } from '../cli/output.ts';

declare module '../cli/client/routes.ts' {
  interface ShoalAnswers {
    'GET recover': RecoveryReport;
    'POST recover': { readonly nodeId?: string };
  }
}

/** Recovery restarts the manager before it answers. */
const TIMEOUT_MS = 120_000;

type RecoverFlags = SocketFlags<'force' | 'json'>;

/** A manager whose request failed has the error in `unreachable`, and no state. */
type Survivor = Partial<RecoveryReport['self']> & { readonly unreachable?: string };

/** Raft state of each manager as a table, with quorum and advice. */
export function formatRecovery(report: RecoveryReport): string {
  const { quorum, self, best } = report;
  const members = new Map(self.members.map(({ nodeId, address }) => [nodeId, address]));
  const others = report.others as readonly Survivor[];
  const rows = [self as Survivor, ...others].map((one, i) => [
    `${one.nodeId ?? '-'}${i === 0 ? ' *' : ''}`,
    one.address ?? members.get(one.nodeId) ?? '-',
    one.role ?? '-',
    ...[one.term, one.lastIndex, one.commitIndex, one.appliedIndex, one.version].map((number) =>
      number === undefined ? '-' : String(number),
    ),
    one.unreachable === undefined ? 'yes' : `no: ${one.unreachable}`,
  ]);
  const header = ['NODE', 'ADDRESS', 'ROLE', 'TERM', 'LAST', 'COMMIT', 'APPLIED', 'VERSION'];
  return [
    formatTable([...header, 'REACHABLE'], rows),
    '',
    `Quorum:  ${quorum.needed} of ${quorum.voters} managers needed, ${quorum.reachable} reachable`,
    `Leader:  ${report.hasLeader ? 'yes' : 'none'}`,
    `Longest: the log of ${best === self.nodeId ? 'this node' : `node ${best}`}`,
    `Advice:  ${report.advice}`,
  ].join('\n');
}

async function recover(flags: RecoverFlags): Promise<void> {
  const client = createAgentClient(flags, TIMEOUT_MS);
  const report = await client.call('GET', '/shoal/v1/recover');
  if (flags.force !== true)
    return flags.json ? printJson(report) : console.log(formatRecovery(report));
  console.error(formatRecovery(report));
  if (report.hasLeader)
    throw refusedWith(
      409,
      'nothing changed: the managers have a leader, so recovery is not needed',
    );
  const done = await client.call('POST', '/shoal/v1/recover', { force: true });
  if (flags.json) printJson(done);
  else
    console.log(
      `recovered: node ${done.nodeId ?? '-'} is now the only manager; add managers with 'shoal node promote'`,
    );
}

export function addRecoverCommand(program: ShoalCommand): void {
  program
    .command('recover')
    .description('Recover the swarm after losing half or more of its managers')
    .option('--force', 'make this node the only manager; changes that it does not have are lost')
    .option('--json', 'print JSON')
    .notes(`Without --force the command only shows the state of each manager. Use --force if half or more of the
managers are permanently lost; it fails if the managers have a leader.`)
    .examples('shoal recover', 'shoal recover --force')
    .agentAction(recover);
}
