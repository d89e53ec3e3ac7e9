import { existsSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { lockHolder } from '../agent/host/data-dir.ts';
import { attempt } from '../base/attempt.ts';
import { MEMORY_ENVIRONMENT, MEMORY_FLAGS } from '../base/io/memory-settings.ts';
import { builtProgram } from '../base/io/package-root.ts';
import { commandLineOf } from '../base/io/processes.ts';
import { findRunDir, LAB_RUN_ROOT, labRunDir } from '../base/io/run-directory.ts';
import { silentLogger } from '../base/logger.ts';
import { AgentClient } from '../cli/client/agent-client.ts';
import { CliError, ignoreCliError, toolFailed } from '../cli/error.ts';
import { endProxies } from '../data-process/processes.ts';
import { readLastLine, spawnDetached } from './daemon.ts';
import { hasArguments, isLabProcessRunning, type ProcessRecord, recordProcess } from './process.ts';
import { createSocketDir } from './rootless/socket-directory.ts';
import { createRunDir } from './run-directories.ts';
import { type LabNode, TEMPORARY_VARIABLE } from './state.ts';
import { netnsPath } from './tools.ts';
import { pidsIn } from './wire.ts';

export type LabDriver = 'auto' | 'kernel' | 'native' | 'portable';

export interface LabAgentOptions {
  readonly driver?: LabDriver;
  readonly logLevel?: string;
  /** Command that runs `shoal`; default: node with the built program. */
  readonly command?: readonly string[] | undefined;
  readonly extraFlags?: readonly string[] | undefined;
}

const POLL_INTERVAL_MS = 50;
/** Time until the agent answers on its socket. */
const START_TIMEOUT_MS = 30_000;

/** Arguments that identify the agent of a node by its command line. */
export function identifyingArguments(node: Pick<LabNode, 'dataDir'>): readonly string[] {
  return ['--data-dir', node.dataDir];
}

/** Every agent's command line has these. One that a user started may name its data directory in another way. */
export const AGENT_ARGUMENTS = ['agent'];

export function agentRuns(node: LabNode): boolean {
  return node.agent !== undefined && isLabProcessRunning(node.agent, AGENT_ARGUMENTS);
}

/**
 * Follows an agent that the lab did not start, as after `shoal agent --replace`: once the recorded agent has exited, the
 * node's agent is the one that has locked its data directory.
 */
export function withCurrentAgent(node: LabNode): LabNode {
  if (agentRuns(node)) return node;
  const pid = attempt(() => lockHolder(node.dataDir));
  if (pid === undefined) return node;
  // A lock from before a reboot may match an unrelated process.
  const isInside = attempt(
    () => statSync(`/proc/${pid}/ns/net`).ino === statSync(netnsPath(node.netns)).ino,
  );
  return isInside ? { ...node, agent: recordProcess(pid) } : node;
}

/** Finds agents by namespace and data directory, also those that a crash has left unrecorded. */
export async function findAgents(node: Pick<LabNode, 'netns' | 'dataDir'>) {
  return (await pidsIn(node.netns))
    .filter((pid) => hasArguments(commandLineOf(pid), identifyingArguments(node)))
    .flatMap((pid) => recordProcess(pid) ?? []);
}

function outputFileOf(node: LabNode): string {
  return join(node.dataDir, 'agent.out');
}

/**
 * Starts the agent of a node in its namespace, in its own session: it outlives this process.
 *
 * @param engineSocket The node's own engine. A node never uses the machine's.
 * @throws CliError LAB_AGENT_FAILED, CLI_TOOL_FAILED.
 */
export function startAgent(
  node: LabNode,
  options: LabAgentOptions,
  engineSocket: string | undefined,
  isRootless = false,
): ProcessRecord {
  mkdirSync(node.dataDir, { recursive: true });
  const socketDir = dirname(node.socket);
  if (dirname(socketDir) === LAB_RUN_ROOT) createRunDir(socketDir);
  else if (socketDir !== node.dataDir) createSocketDir(socketDir);
  createRunDir(labRunDir(node.dataDir));
  const command = options.command ?? [process.execPath, ...MEMORY_FLAGS, builtMain()];
  const commandLine = [
    'nsenter',
    `--net=${netnsPath(node.netns)}`,
    '--',
    ...command,
    'agent',
    ...identifyingArguments(node),
    ...['--socket', node.socket, '--hostname', node.name, '--log-file', node.logFile],
    ...['--log-level', options.logLevel ?? 'info', '--data-path-driver', options.driver ?? 'auto'],
    ...['--engine-socket', engineSocket ?? 'none'],
    // Faults are allowed, unless a config file decides that.
    ...(options.extraFlags?.includes('--config') ? [] : ['--allow-faults']),
    ...(isRootless || process.env[TEMPORARY_VARIABLE] ? ['--config', writeOwnConfig(node)] : []),
    ...(options.extraFlags ?? []),
  ];
  const env = {
    ...MEMORY_ENVIRONMENT,
    // A lab has no default issuer, so it orders nothing from Let's Encrypt even with --internet.
    SHOAL_ACME_DIRECTORY: 'none',
    // Read by `isLabNode`.
    SHOAL_LAB_NODE: node.name,
    ...(engineSocket && { SHOAL_LAB_STATE_DIR: dirname(node.dataDir) }),
  };
  // The user may delete the working directory, after which Node starts no worker thread. A caller's own arguments may
  // be relative to it.
  const cwd = options.command || options.extraFlags?.length ? undefined : '/';
  const record = spawnDetached(commandLine, outputFileOf(node), env, cwd);
  if (record === undefined) throw agentError(node, 'the agent did not start');
  return record;
}

/**
 * Replaces the machine's config file, which describes a real node and may be readable only by root. A rootless lab does not
 * map the group `docker`.
 */
function writeOwnConfig(node: LabNode): string {
  const path = join(node.dataDir, 'config.json');
  writeFileSync(path, JSON.stringify({ 'socket-group': 'root' }));
  return path;
}

function builtMain(): string {
  const path = builtProgram('main.js');
  if (existsSync(path)) return path;
  throw toolFailed('shoal', `${path} is missing: run 'npm run build'`);
}

function agentError(node: LabNode, what: string): CliError {
  const line = readLastLine(outputFileOf(node)) ?? readLastLine(node.logFile);
  const reason = line === undefined ? '' : `: ${line}`;
  const message = `${node.name}: ${what}${reason} (see ${node.logFile} and ${outputFileOf(node)})`;
  return new CliError({ code: 'LAB_AGENT_FAILED', node: node.name }, message);
}

/**
 * Waits until the agent answers on its socket.
 *
 * @throws CliError LAB_AGENT_FAILED if the agent exits, or after the timeout.
 */
export async function untilAgentAnswers(node: LabNode, signal?: AbortSignal): Promise<void> {
  const client = new AgentClient(node.socket, 2_000);
  const deadlineMs = performance.now() + START_TIMEOUT_MS;
  while (performance.now() < deadlineMs) {
    signal?.throwIfAborted();
    // A failed request costs far more than this check, and the agents share the processor with it.
    const ping = existsSync(node.socket) && client.call('GET', '/_ping');
    if (ping && (await ping.then(() => true, ignoreCliError))) return;
    if (!agentRuns(node)) throw agentError(node, 'the agent exited');
    await delay(POLL_INTERVAL_MS);
  }
  throw agentError(node, `the agent did not respond within ${START_TIMEOUT_MS / 1000} s`);
}

/** Removes the proxy and the host tasks of a node after its agent has exited: they outlive the agent. */
export async function endTasks(dataDir: string): Promise<void> {
  await endProxies(dataDir);
  const folder = join(dataDir, 'host');
  if (!existsSync(folder)) return;
  // Loaded on demand, so that other commands start faster.
  const { openHostRuntime } = await import('../runtime/index.ts');
  const runtime = await openHostRuntime({
    dataDir: folder,
    runDir: findRunDir(dataDir),
    log: silentLogger,
  });
  try {
    const tasks = await runtime.list();
    await Promise.all(tasks.map(({ id }) => runtime.remove(id)));
  } finally {
    await runtime.close();
  }
}
