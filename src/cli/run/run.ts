import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Duplex } from 'node:stream';
import type { LocalAttachment } from '../../api/index.js';
import { AgentError } from '../../base/error.js';
import { type AgentClient, isNotFound } from '../client/agent-client.js';
import { CliError, runFailed } from '../error.js';
import { exitOf, forwardSignals, interruptedBy, spawnForeground } from '../foreground.js';
import { makeSandboxFiles, type SandboxFiles, sandboxCommandLine } from './sandbox.js';

export interface RunRequest {
  /** The networks are attached in this order. There is at least one. */
  readonly networks: readonly string[];
  readonly ip: string | undefined;
  readonly name: string | undefined;
  readonly aliases: readonly string[];
  readonly hostname: string | undefined;
  readonly env: Readonly<Record<string, string>>;
  readonly workdir: string | undefined;
  readonly command: readonly string[];
}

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
export async function runOnNetworks(client: AgentClient, request: RunRequest): Promise<number> {
  const files = makeSandboxFiles();
  return runInSandbox(client, request, files).finally(files.close);
}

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
  const ready = once(gate, 'data', { signal: AbortSignal.timeout(READY_TIMEOUT_MS) }).then(
    () => true,
    () => false,
  );
  const early = exited.then(() => false);
  if (await Promise.race([ready, early])) return;
  const remedy = process.getuid?.() === 0 ? '' : ': run as root';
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
      console.error(`shoal: warning: cannot detach from ${networkName}: ${error.message}`);
    });
}
