import { spawn } from 'node:child_process';
import { openSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { ownFd } from '../base/io/own-fd.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import { parseJson } from '../base/json.ts';
import { toolFailed } from '../cli/error.ts';
import { endProcess, isLabProcessRunning, type ProcessRecord, recordProcess } from './process.ts';

const START_TIMEOUT_MS = 90_000;
const POLL_INTERVAL_MS = 50;

/** These would connect a lab's process to the user's swarm, engine or service manager. */
const NOT_INHERITED =
  /^(SHOAL_(SOCKET|HOST|LAB_\w+)|DOCKER_HOST|CONTAINER_(HOST|CONNECTION)|NOTIFY_SOCKET|XDG_RUNTIME_DIR|DBUS_\w+)$/;

/**
 * Starts a process in its own session, so that it outlives this one.
 *
 * @returns `undefined` if it could not be started, or has already exited.
 */
export function spawnDetached(
  [program = '', ...args]: readonly string[],
  outputFile: string,
  env: NodeJS.ProcessEnv = {},
  cwd?: string,
): ProcessRecord | undefined {
  const inherited = Object.entries(process.env).filter(([name]) => !NOT_INHERITED.test(name));
  using output = ownFd(openSync(outputFile, 'a'));
  const child = spawn(program, args, {
    cwd,
    detached: true,
    stdio: ['ignore', output.fd, output.fd],
    env: { ...Object.fromEntries(inherited), ...env },
  });
  child.on('error', () => {});
  child.unref();
  return child.pid === undefined ? undefined : recordProcess(child.pid);
}

/** The last meaningful line of a log: skips indented lines and brackets of stacks and objects. */
export function readLastLine(path: string): string | undefined {
  const lines = readOrEmpty(path).split('\n');
  return lines.findLast((line) => /^[^\s{}].*\w/.test(line))?.slice(0, 400);
}

/** A background program of a lab. Its process is recorded in a file, so that later commands can find it. */
export class Daemon {
  readonly #recordFile: string;
  readonly #logFile: string;

  constructor(recordFile: string, logFile: string) {
    this.#recordFile = recordFile;
    this.#logFile = logFile;
  }

  /** `undefined` unless the program is running. */
  get pid(): number | undefined {
    return this.#findRunning()?.pid;
  }

  start(command: readonly string[], env?: NodeJS.ProcessEnv): void {
    const record = spawnDetached(command, this.#logFile, env);
    if (record !== undefined) writeFileSync(this.#recordFile, JSON.stringify(record));
  }

  /** @throws CliError CLI_TOOL_FAILED with the end of the log, if the program exits or is not ready in time. */
  async untilReady(
    name: string,
    isReady: () => Promise<boolean>,
    signal?: AbortSignal,
  ): Promise<void> {
    const deadlineMs = performance.now() + START_TIMEOUT_MS;
    while (!(await isReady())) {
      signal?.throwIfAborted();
      const hasExited = this.pid === undefined;
      if (hasExited || performance.now() > deadlineMs) {
        const what = hasExited ? 'exited' : `was not ready within ${START_TIMEOUT_MS / 1000} s`;
        const reason = readLastLine(this.#logFile) ?? 'no output';
        throw toolFailed(name, `${name} ${what}: ${reason} (see ${this.#logFile})`);
      }
      await delay(POLL_INTERVAL_MS);
    }
  }

  /** Sends SIGTERM, and SIGKILL after the timeout. */
  async stop(timeoutMs?: number): Promise<void> {
    const record = this.#findRunning();
    if (record !== undefined) await endProcess(record, [], timeoutMs);
  }

  #findRunning(): ProcessRecord | undefined {
    const record = parseJson(readOrEmpty(this.#recordFile)) as ProcessRecord | undefined;
    return record && isLabProcessRunning(record, []) ? record : undefined;
  }
}
