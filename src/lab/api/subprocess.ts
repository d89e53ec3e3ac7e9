/** Runs child processes that cannot outlive their caller, and cleans up after a caller that dies. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { builtProgram } from '../../base/io/package-root.ts';
import { exitOf } from '../../cli/foreground.ts';
import {
  type CommandOptions,
  type CommandResult,
  OutputBuffer,
  watchLimits,
} from './command-io.ts';

/** A daemon that the command has started may keep its output open. */
const DRAIN_TIMEOUT_MS = 2_000;

/**
 * Test runners use these variables to load themselves into every Node process, which would include the agents. The shell
 * must remove them, because tap and Node add them to any environment that is passed to `spawn`.
 */
const WITHOUT_RUNNER = 'unset NODE_OPTIONS NODE_V8_COVERAGE NODE_TEST_CONTEXT';

/** `read` returns when every holder of the lifeline, its standard input, has closed it. */
const SUPERVISE = `${WITHOUT_RUNNER}; trap '' HUP INT TERM; read _; exec "$@"`;

/**
 * A watcher kills the command's process group, itself included, when descriptor 3 closes. It holds the supervisor's
 * lifeline as descriptor 4, so the cleanup cannot begin while a command is still creating things.
 */
const RUN = `${WITHOUT_RUNNER}; (read _ <&3; kill -9 0) >/dev/null 2>&1 & exec "$@" 3<&- 4<&-`;

export interface RunOptions extends CommandOptions {
  /** Receives each line of standard error. */
  readonly onProgress?: ((line: string) => void) | undefined;
}

/** The command line of this package's `shoal`. */
export function shoalCommand(...args: readonly string[]): readonly string[] {
  return [process.execPath, '--', builtProgram('main.js'), ...args];
}

/**
 * A sleeping shell in its own session, which runs a cleanup command when its pipe from this thread closes. The kernel
 * closes the pipe however the process ends, and Node closes it when a worker thread ends, so no signal or exit handler
 * is installed. It does not keep the event loop alive.
 */
export class Supervisor {
  readonly #child;
  readonly #exited: Promise<unknown>;

  constructor(cleanup: readonly string[], env: NodeJS.ProcessEnv) {
    this.#child = spawn('/bin/sh', ['-c', SUPERVISE, 'shoal-lab-supervisor', ...cleanup], {
      cwd: '/',
      detached: true,
      env,
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    this.#exited = exitOf(this.#child).catch(() => {});
    this.#child.unref();
    (this.#child.stdin as Socket).unref();
  }

  /** Runs the cleanup once all commands have ended, and waits for it. The caller checks the outcome. */
  async cleanUp(): Promise<void> {
    this.#child.ref();
    this.#child.stdin.destroy();
    await this.#exited;
  }

  /** Runs a command in its own process group, which is killed when the command or this thread ends. */
  async run(
    command: readonly string[],
    env: NodeJS.ProcessEnv,
    options: RunOptions = {},
  ): Promise<CommandResult> {
    options.signal?.throwIfAborted();
    const lifeline = this.#child.stdin;
    const child = spawn('/bin/sh', ['-c', RUN, 'sh', ...command], {
      detached: true,
      env: { ...env, ...options.env },
      stdio: ['pipe', 'pipe', 'pipe', 'pipe', lifeline.destroyed ? 'ignore' : lifeline],
    }) as ChildProcessWithoutNullStreams;
    const closed = new Promise((resolve) => child.once('close', resolve));
    const [stdout, stderr] = [new OutputBuffer(), new OutputBuffer()];
    child.stdout.on('data', stdout.append);
    child.stderr.on('data', stderr.append);
    if (options.onProgress) createInterface(child.stderr).on('line', options.onProgress);
    // The command need not read its input.
    child.stdin.on('error', () => {}).end(options.input);
    const kill = () => child.stdio[3]?.destroy();
    const limits = watchLimits(options, kill);
    const exitCode = await exitOf(child).finally(limits.clear).finally(kill);
    const timer = setTimeout(() => {
      for (const stream of child.stdio) stream?.destroy();
    }, DRAIN_TIMEOUT_MS);
    await closed;
    clearTimeout(timer);
    options.signal?.throwIfAborted();
    return { exitCode, stdout: stdout.end(), stderr: stderr.end(), timedOut: limits.hasTimedOut() };
  }
}

/**
 * Wraps a command that `lab exec` will move to a session of its own, so that it still dies with its caller. `setpriv`
 * asks the kernel for SIGHUP when the parent dies, and the shell then kills its process group.
 */
export function dyingWithParent(command: readonly string[]): readonly string[] {
  const script = `trap 'kill -9 0' HUP; exec 3<&0; "$@" <&3 3<&- & wait $! 2>/dev/null`;
  return ['setpriv', '--pdeathsig', 'HUP', '--', '/bin/sh', '-c', script, 'sh', ...command];
}
