import { setTimeout as delay } from 'node:timers/promises';
import { Option } from 'commander';
import { errorCode } from '../../base/error.ts';
import type { AgentClient } from '../../cli/client/agent-client.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import type { ShoalCommand } from '../../cli/command-tree.ts';
import { CliError, EXIT_FAILURE, EXIT_OK, unfinished, usage } from '../../cli/error.ts';
import { createAgentClient, parseDurationFlag, type SocketFlags } from '../../cli/flags.ts';
import { formatValue, printJson } from '../../cli/output.ts';
import { paint } from '../../cli/terminal/lines.ts';
import { describeTerminal, textColumnsOf } from '../../cli/terminal/streams.ts';
import {
  describeNodeState,
  evaluateHealth,
  findUnreadyNodes,
  type Overview,
  type ProblemList,
} from '../problems/index.ts';
import { layOutShortStatus, layOutStatus } from './screen.ts';
import { describeService, isSettled } from './tables.ts';

declare module '../../cli/client/routes.ts' {
  interface ShoalAnswers {
    'GET overview': Overview;
    'GET problems': ProblemList;
  }
}

/**
 * Makes the agent's whole status easier to read: it rounds fractions, writes times as dates, and adds the names of nodes
 * to their ids.
 */
export function annotateStatus(
  value: unknown,
  nodeNames: ReadonlyMap<string, string>,
  key = '',
): unknown {
  if (typeof value === 'string') {
    const name = nodeNames.get(value);
    return name === undefined ? value : `${name} (${value})`;
  }
  if (typeof value === 'number') return annotateNumber(value, key);
  if (Array.isArray(value)) return value.map((item) => annotateStatus(item, nodeNames, key));
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [name, annotateStatus(item, nodeNames, name)]),
  );
}

/** A duration in milliseconds never reaches this Unix time, in 2001. */
const TIME_MS_MIN = 1e12;

function annotateNumber(value: number, key: string): number | string {
  const date = key.endsWith('Ms') && value >= TIME_MS_MIN ? new Date(value).toJSON() : null;
  if (date !== null) return date;
  return Math.abs(value) >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}

type StatusFlags = SocketFlags<
  'all' | 'brief' | 'short' | 'json' | 'check' | 'wait' | 'ignoreWarnings',
  'timeout'
>;

type Waited = { overview?: Overview; obstacle?: string | undefined };

/** An agent answers within a few seconds even without a quorum, so one that takes longer is frozen. */
const ANSWER_MS_MAX = 15_000;
const POLL_MS = 1000;
const TIMEOUT_DEFAULT = '5m';

function describeUnready(overview: Overview): string | undefined {
  const [node] = findUnreadyNodes(overview);
  if (node === undefined) return undefined;
  const state = describeNodeState(node);
  return `${node.name} ${state === 'silent' ? 'does not answer' : `is not ready (${state})`}`;
}

function findProblem(overview: Overview, ignoresWarnings: boolean): string | undefined {
  const { problems, state } = overview;
  const health = evaluateHealth(overview);
  if (health === 'failing' || (health === 'degraded' && !ignoresWarnings))
    return problems[0]?.summary;
  if (health === 'not ready' && !ignoresWarnings) return describeUnready(overview);
  if (state === 'active') return undefined;
  return `this node is ${state === 'inactive' ? 'not part of a swarm' : state}`;
}

/** Says what `--wait` still waits for. Tasks that are starting are no problem yet, but a script must not go on. */
export function findObstacle(overview: Overview, ignoresWarnings: boolean): string | undefined {
  const problem = findProblem(overview, ignoresWarnings) ?? describeUnready(overview);
  if (problem !== undefined) return problem;
  const busy = overview.services.find((service) => !isSettled(service));
  if (busy !== undefined)
    return `service ${busy.name}: ${describeService(busy)} (${busy.running}/${busy.desired})`;
  const losing = overview.services.find(({ isLosingClients }) => isLosingClients);
  if (losing !== undefined) return `service ${losing.name}: most of its clients fail`;
  const fresh = overview.services.find((one) => one.isMonitored && !one.isSiteOffline);
  return (
    fresh && `service ${fresh.name}: its tasks have not yet run for the time of --update-monitor`
  );
}

/** @returns The last overview, if the agent gave one, and what was still wrong at the time limit. */
async function waitForHealth(flags: StatusFlags, timeoutMs: number): Promise<Waited> {
  const deadlineMs = performance.now() + timeoutMs;
  const leftMs = () => Math.max(0, deadlineMs - performance.now());
  for (let reported: string | undefined; ; await delay(Math.min(POLL_MS, leftMs()))) {
    const answerMs = Math.round(Math.min(ANSWER_MS_MAX, Math.max(leftMs(), 3 * POLL_MS)));
    const result = await new SwarmApi(createAgentClient(flags, answerMs)).overview().then(
      (overview) => ({ overview, obstacle: findObstacle(overview, flags.ignoreWarnings === true) }),
      (error) => (isPassing(error) ? { obstacle: error.message } : Promise.reject(error)),
    );
    if (result.obstacle === undefined || leftMs() <= 0) return result;
    if (result.obstacle !== reported)
      console.error(paint([`waiting: ${result.obstacle}`], describeTerminal(process.stderr)));
    reported = result.obstacle;
  }
}

/** An agent that is unreachable or starting may answer later. Missing rights and a wrong socket do not mend. */
function isPassing(error: unknown): error is CliError {
  if (!(error instanceof CliError)) return false;
  if (error.detail.code === 'CLI_REFUSED') return error.detail.status >= 500;
  return error.detail.code === 'CLI_UNREACHABLE' && errorCode(error.cause) !== 'EACCES';
}

async function printStatus(
  client: AgentClient,
  flags: StatusFlags,
  overview: Overview,
): Promise<void> {
  if (!flags.json && !flags.all) {
    const terminal = describeTerminal();
    const lines = flags.short
      ? layOutShortStatus(overview, textColumnsOf(terminal))
      : layOutStatus(overview, terminal, textColumnsOf(terminal));
    return console.log(lines.map((line) => paint(line, terminal)).join('\n'));
  }
  const { problems, nodes, networkRoutes } = overview;
  const tree = {
    verdict: describeVerdict(overview),
    problems,
    ...(await client.call('GET', '/shoal/v1/status')),
    ...(networkRoutes && { networkRoutes }),
  };
  if (flags.json) return printJson(tree);
  const names = new Map(nodes.map(({ id, name }) => [id, name]));
  console.log(formatValue(annotateStatus(tree, names)));
}

function describeVerdict(overview: Overview): string {
  const health = evaluateHealth(overview);
  return overview.state === 'inactive' && health === 'healthy' ? 'not part of a swarm' : health;
}

async function showStatus(flags: StatusFlags): Promise<boolean> {
  const { check, wait, ignoreWarnings = false, timeout = TIMEOUT_DEFAULT } = flags;
  if (flags.timeout !== undefined && !wait) throw usage('--timeout needs --wait');
  if (ignoreWarnings && !check && !wait) throw usage('--ignore-warnings needs --check or --wait');
  const timeoutMs = parseDurationFlag('--timeout', timeout, '1s', '24h');
  const client = createAgentClient(flags, ANSWER_MS_MAX);
  const waited = wait ? await waitForHealth(flags, timeoutMs) : {};
  const overview = wait ? waited.overview : await new SwarmApi(client).overview();
  if (overview !== undefined) await printStatus(client, flags, overview);
  if (waited.obstacle !== undefined) {
    const goal = overview && evaluateHealth(overview) === 'healthy' ? 'settled' : 'healthy';
    throw unfinished(`not ${goal} after ${timeout}: ${waited.obstacle}`);
  }
  return !check || (overview !== undefined && findProblem(overview, ignoreWarnings) === undefined);
}

export function addStatusCommand(program: ShoalCommand): void {
  program
    .command('status')
    .description('Show the health of the swarm on one screen')
    .option('--all', "print everything that this host's agent knows, as a tree")
    .addOption(new Option('--brief', 'print the summary (the default)').conflicts(['all', 'json']))
    .addOption(
      new Option('--short', 'print only the verdict, and any failures and warnings').conflicts([
        'all',
        'brief',
        'json',
      ]),
    )
    .option('--json', 'print the tree as JSON')
    .option('--check', 'exit with 1 unless the swarm is healthy')
    .option('--wait', 'wait until the swarm is healthy and all services have converged')
    .option('--timeout <duration>', `time limit of --wait (default: ${TIMEOUT_DEFAULT})`)
    .option('--ignore-warnings', 'ignore warnings in --check and --wait')
    .notes(`A manager reports on the whole swarm, any other node only on itself.
A terminal shortens the summary to one screen; a pipe gets all of its rows.`)
    .examples(
      'shoal status',
      'shoal status --all',
      'shoal status --check --short',
      'shoal status --wait --timeout 2m',
    )
    .agentAction(async (flags) => ((await showStatus(flags)) ? EXIT_OK : EXIT_FAILURE));
}
