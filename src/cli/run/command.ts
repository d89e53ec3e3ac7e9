import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Duplex } from 'node:stream';
import type { LocalAttachment } from '../../api/index.ts';
import { AgentError } from '../../base/error.ts';
import { splitPair } from '../../base/split-pair.ts';
import { type AgentClient, isNotFound } from '../client/agent-client.ts';
import type { ShoalCommand } from '../command-tree.ts';
import { CliError, runFailed, usage } from '../error.ts';
import {
  addOptions,
  checkIp,
  checkName,
  createAgentClient,
  type FlagValues,
  repeatable,
} from '../flags.ts';
import { exitOf, forwardSignals, interruptedBy, spawnForeground } from '../foreground.ts';
import { warn } from '../warn.ts';
import { makeSandboxFiles, type SandboxFiles, sandboxCommandLine } from './sandbox.ts';

const RUN_FLAGS = [
  repeatable('--network <network>', 'network to attach to'),
  ['--ip <address>', 'IP address to request (default: allocated)'],
  ['--name <name>', 'DNS name on the networks (default: the hostname)'],
  repeatable('--alias <name>', 'additional DNS name'),
  ['--hostname <name>', 'hostname of the command (default: --name, or random)'],
  repeatable('-e, --env <key=value>', 'environment variable'),
  ['-w, --workdir <dir>', 'working directory'],
  ['--rm', 'ignored: everything is always removed when the command exits'],
] as const;
type RunFlags = FlagValues<typeof RUN_FLAGS>;

/** `K=V` sets a variable and `K` alone copies it from this process, as in docker. */
export function parseEnv(
  texts: readonly string[],
  own: NodeJS.ProcessEnv,
): Readonly<Record<string, string>> {
  const env: Record<string, string> = {};
  for (const text of texts) {
    const [key, given] = splitPair(text, undefined);
    if (key === '' || key.includes('\0'))
      throw usage(`--env must be KEY=VALUE or KEY, not '${text}'`);
    const value = given ?? own[key];
    if (value !== undefined) env[key] = value;
  }
  return env;
}

export function runRequestOf(command: readonly string[], flags: RunFlags, own: NodeJS.ProcessEnv) {
  const networks = flags.network ?? [];
  if (networks.length === 0)
    throw usage('--network is required: list networks with "shoal network ls"');
  if (new Set(networks).size !== networks.length)
    throw usage('--network names the same network twice');
  checkIp(flags.ip);
  if (flags.ip !== undefined && networks.length > 1) {
    throw usage('--ip requires exactly one --network');
  }
  for (const flag of ['name', 'hostname'] as const) {
    const value = flags[flag];
    if (value !== undefined) checkName(`--${flag}`, value);
  }
  if ((flags.hostname ?? '').length > 64) throw usage('--hostname must have at most 64 characters');
  for (const alias of flags.alias ?? []) checkName('--alias', alias);
  return {
    networks,
    ip: flags.ip,
    name: flags.name,
    aliases: flags.alias ?? [],
    hostname: flags.hostname,
    env: parseEnv(flags.env ?? [], own),
    workdir: flags.workdir,
    command,
  };
}

export function addRunCommand(program: ShoalCommand): void {
  addOptions(program.command('run'), RUN_FLAGS)
    .description('Run a local command on overlay networks')
    .argument('<command...>', "command and arguments, after '--'")
    .passThroughOptions()
    .notes(`The command runs in its own network, mount, UTS and IPC namespaces; it shares files, processes and
users with this host. It starts when its addresses and DNS names work.

Exit code: that of the command; 128+n if signal n ended it; 127 if the command was not found; 126 if
it is not executable; 125 if shoal failed.`)
    .examples(
      'shoal run --network mesh --name web -- shoal hello 80',
      'shoal run --network mesh -- curl http://web/',
      'shoal run --network mesh --network back --hostname box -- bash',
    )
    .agentAction(async (command: readonly string[], flags: RunFlags) => {
      const request = runRequestOf(command, flags, process.env);
      const client = createAgentClient(flags);
      const files = makeSandboxFiles();
      return runInSandbox(client, request, files).finally(files.close);
    });
}

type RunRequest = ReturnType<typeof runRequestOf>;

/** Normally the namespaces are ready within a few milliseconds. */
const READY_TIMEOUT_MS = 20_000;

/** Signals that cancel the start of the command. */
const ENDING = new Set<NodeJS.Signals>(['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT']);

/**
 * Runs a command on overlay networks, in its own network, mount, UTS and IPC namespaces. It starts when its addresses
 * and DNS names work; the namespaces are removed when it exits.
 *
 * @returns The exit code as in `docker run`: that of the command, 128 + n after signal n, 127 if not found, 126 if not
 *   executable.
 * @throws CliError CLI_RUN_FAILED (exit 125), CLI_INTERRUPTED.
 */
async function runInSandbox(client: AgentClient, request: RunRequest, files: SandboxFiles) {
  const name = request.name ?? request.hostname ?? randomBytes(6).toString('hex');
  const hostname = request.hostname ?? name;
  const { workdir, command } = request;
  const [program = '', ...args] = sandboxCommandLine(files, hostname, workdir, command);
  const child = spawnForeground(program, args, {
    stdio: ['inherit', 'inherit', 'inherit', 'pipe'],
    env: { ...process.env, HOSTNAME: hostname, ...request.env },
  });
  let interruptedBy: NodeJS.Signals | undefined;
  let isStarted = false;
  const signals = forwardSignals(child, (signal) => {
    if (isStarted || !ENDING.has(signal)) return;
    interruptedBy = signal;
    // The gate script has no state to clean up.
    child.kill('SIGKILL');
  });
  const exited = exitOf(child);
  exited.catch(() => {});
  const attachments: LocalAttachment[] = [];
  try {
    const gate = child.stdio[3] as Duplex;
    gate.on('error', () => {});
    await untilReady(gate, exited);
    files.unlink();
    for (const [index, network] of request.networks.entries()) {
      const made = await client.call('POST', '/shoal/v1/attachments', {
        network,
        target: { kind: 'pid', pid: child.pid },
        aliases: request.aliases,
        // Egress comes with the last network, so that the overlays take the lower interface numbers.
        egress: index === request.networks.length - 1,
        name,
        ip: request.ip,
      });
      attachments.push(made);
    }
    files.writeHosts(
      hostname,
      attachments.flatMap((a) => a.addresses),
    );
    if (interruptedBy === undefined) {
      isStarted = true;
      gate.end('go\n');
    }
    const code = await exited;
    if (interruptedBy === undefined) return code;
    throw interrupted(interruptedBy);
  } catch (error) {
    child.kill('SIGKILL');
    await exited.catch(() => {});
    if (interruptedBy !== undefined) throw interrupted(interruptedBy);
    throw error instanceof AgentError ? runFailed(error.message) : error;
  } finally {
    signals.stop();
    await detachAll(client, attachments);
  }
}

function interrupted(signal: NodeJS.Signals): CliError {
  return interruptedBy(signal, `${signal} received before the command started`);
}

async function untilReady(gate: Duplex, exited: Promise<number>): Promise<void> {
  const ready = once(gate, 'data', { signal: AbortSignal.timeout(READY_TIMEOUT_MS) });
  if (await Promise.race([ready.catch(() => false), exited.then(() => false)])) return;
  const node = process.env['SHOAL_LAB_NODE'];
  const advice = node ? `: use 'shoal lab exec ${node} -- shoal run …'` : ': run as root';
  const remedy = process.getuid?.() === 0 ? '' : advice;
  throw runFailed(`cannot create the namespaces of the command${remedy}`);
}

/** The agent also detects the end of the process: a failure here only delays the release of the addresses. */
async function detachAll(
  client: AgentClient,
  attachments: readonly LocalAttachment[],
): Promise<void> {
  for (const { id, networkName } of attachments)
    await client.call('POST', '/shoal/v1/detach', { id }).catch((error) => {
      if (!(error instanceof CliError)) throw error;
      // The agent has already detached it.
      if (isNotFound(error)) return;
      warn(`cannot detach from ${networkName}: ${error.message}`, 'cleanup_pending');
    });
}
