import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '../../base/error.ts';
import { printable } from '../../base/printable.ts';
import type {
  PlannedMove,
  RebalancePlan,
  RebalanceRequest,
  SkipReason,
} from '../../model/rebalance.ts';
import { isTerminal, type TaskState } from '../../model/service-model.ts';
import { type AgentClient, refusalStatus } from '../client/agent-client.ts';
import type { TaskJson } from '../client/docker-json.ts';
import { SwarmApi } from '../client/swarm-api.ts';
import type { ShoalCommand } from '../command-tree.ts';
import { unfinished, usage } from '../error.ts';
import { createAgentClient, type SocketFlags } from '../flags.ts';
import { interruptedBy } from '../foreground.ts';
import { formatTable, printJson } from '../output.ts';
import { warn } from '../warn.ts';

const POLL_MS = 200;
/** A plan costs the manager more than a look at two tasks. */
const PLAN_POLL_MS = 1_000;
/** The leader gives up on a new task after 15 minutes, so a longer wait means that there is no leader. */
const MOVE_MS_MAX = 30 * 60_000;

const WHY_SKIPPED: Readonly<Record<SkipReason, string>> = {
  volumes: 'its data would stay behind; pass --with-volumes to move it anyway',
  pinned: "its replicas are pinned to their data; 'shoal volume move' moves one",
  cluster:
    "its replicas are members of a cluster; 'shoal service update --force' moves them in turn",
  updating: 'its update is not complete',
  strategy: 'its shoal.strategy is not spread',
  mode: 'only the tasks of replicated services can move',
};

type RebalanceFlags = SocketFlags<'dryRun' | 'withVolumes' | 'json'>;

export function addRebalanceCommand(service: ShoalCommand): void {
  service
    .command('rebalance')
    .description('Rebalance running tasks across the nodes, one task at a time')
    .argument('[service...]', 'services to move (default: all)')
    .option('--dry-run', 'print the moves, and change nothing')
    .option(
      '--with-volumes',
      'also move tasks with volumes or writable bind mounts; data is not copied',
    )
    .option('--json', 'with --dry-run, print JSON')
    .notes(`Each task stops only after its replacement has run on the other node for the service's --update-monitor.
The command may be interrupted at any time.`)
    .examples('shoal service rebalance --dry-run', 'shoal service rebalance web')
    .agentAction(rebalance);
}

async function rebalance(names: readonly string[], flags: RebalanceFlags): Promise<void> {
  if (flags.json && !flags.dryRun)
    throw usage('--json is only available for a dry run: pass --dry-run too');
  const client = createAgentClient(flags);
  const api = new SwarmApi(client);
  const services = await Promise.all(names.map((name) => api.service(name)));
  const request: RebalanceRequest = {
    serviceIds: names.length === 0 ? undefined : services.map(({ ID }) => ID),
    withVolumes: flags.withVolumes === true,
  };
  const readPlan = () => client.call('POST', '/shoal/v1/rebalance/plan', request);
  if (flags.json) return printJson(await readPlan());
  const plan = await (flags.dryRun ? readPlan() : planAfterEarlierMoves(readPlan));
  for (const { service, reason } of plan.skipped)
    console.error(`${service} stays: ${WHY_SKIPPED[reason]}`);
  for (const one of plan.moves.filter(({ overlapsWriter }) => overlapsWriter))
    warn(
      `two tasks of ${nameOf(one)} write to its shared storage during the move: unless that is safe, move it with 'shoal service update --force ${one.service}' instead`,
      'explicit_risk',
    );
  if (plan.moves.length === 0) console.log('No task needs to move.');
  else if (flags.dryRun) {
    const rows = plan.moves.map((one) => [nameOf(one), one.from.hostname, one.to.hostname]);
    console.log(formatTable(['TASK', 'FROM', 'TO'], rows));
  } else await Promise.race([moveAll(client, plan.moves), interruption()]);
}

const nameOf = ({ service, slot }: PlannedMove) => `${service}.${slot}`;

/** A run that was interrupted may have left a move, which the leader is still completing. */
async function planAfterEarlierMoves(readPlan: () => Promise<RebalancePlan>) {
  const deadlineMs = performance.now() + MOVE_MS_MAX;
  for (let isFirst = true; ; isFirst = false) {
    const plan = await readPlan();
    if (plan.moving.length === 0) return plan;
    if (isFirst) console.error(`waiting for the move of ${plan.moving.join(', ')}`);
    if (performance.now() > deadlineMs) throw overdue(plan.moving.join(', '));
    await delay(PLAN_POLL_MS);
  }
}

function interruption(): Promise<never> {
  const message = 'interrupted: the managers will finish the current move, but not start another';
  return new Promise((_, reject) => {
    for (const signal of ['SIGINT', 'SIGTERM'] as const)
      process.once(signal, () => reject(interruptedBy(signal, message)));
  });
}

/** After a failed move, the other tasks of that service stay: their successors would probably fail too. */
async function moveAll(client: AgentClient, moves: readonly PlannedMove[]): Promise<void> {
  const failed = new Set<string>();
  for (const [index, one] of moves.entries()) {
    if (failed.has(one.service)) continue;
    const way = `from ${one.from.hostname} to ${one.to.hostname}`;
    console.log(printable(`moving ${nameOf(one)} ${way} (${index + 1}/${moves.length})`));
    const failure = await move(client, one);
    if (failure === undefined) continue;
    console.error(printable(`${nameOf(one)} was not moved: ${failure}`));
    failed.add(one.service);
  }
  if (failed.size > 0)
    throw unfinished(
      `not all tasks were moved: see 'shoal service ps ${[...failed].join(' ')}', then run the command again`,
    );
  console.log(`Moved ${moves.length} ${moves.length === 1 ? 'task' : 'tasks'}.`);
}

/** Resolves when the original has ended, or to the reason why it stays. */
async function move(client: AgentClient, planned: PlannedMove): Promise<string | undefined> {
  let successorId: string;
  try {
    const made = await client.call('POST', `/shoal/v1/tasks/${planned.taskId}/move`, {
      nodeId: planned.to.id,
    });
    successorId = made.taskId;
  } catch (error) {
    // The swarm has changed since the plan. Other errors would meet every move.
    const status = refusalStatus(error);
    if (status > 0 && status < 500) return errorMessage(error);
    throw error;
  }
  const find = (id: string) => client.find(`/tasks/${id}`);
  for (const deadlineMs = performance.now() + MOVE_MS_MAX; performance.now() < deadlineMs;) {
    await delay(POLL_MS);
    const [original, successor] = await Promise.all([find(planned.taskId), find(successorId)]);
    if (successor?.DesiredState !== 'running') {
      const why = successor?.Status.Err || 'it was stopped, or did not start in time';
      return `its replacement on ${planned.to.hostname} failed (${why})`;
    }
    if (successor.Status.State === 'running' && !(await mayRun(client, original))) return undefined;
  }
  throw overdue(nameOf(planned));
}

/** A node that is down does not report the end of its task. */
async function mayRun(client: AgentClient, task: TaskJson | undefined): Promise<boolean> {
  if (task === undefined || isTerminal(task.Status.State as TaskState)) return false;
  if (task.DesiredState === 'running') return true;
  return (await client.find(`/nodes/${task.NodeID}`))?.Status.State === 'ready';
}

const overdue = (name: string) =>
  unfinished(
    `the move of ${name} did not finish within ${MOVE_MS_MAX / 60_000} minutes: see 'shoal status'`,
  );
