import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { constants } from 'node:os';
import { errorCode } from '../base/error.ts';
import { statOf } from '../base/io/process-stat.ts';
import { CliError, toolFailed } from './error.ts';

const FORWARDED = [
  'SIGINT',
  'SIGTERM',
  'SIGHUP',
  'SIGQUIT',
  'SIGWINCH',
  'SIGUSR1',
  'SIGUSR2',
] as const;
/** Signals that the terminal sends to the whole foreground process group, including the command. */
const SENT_BY_TERMINAL = new Set<NodeJS.Signals>(['SIGINT', 'SIGQUIT', 'SIGWINCH']);

/** 128 plus the signal number, as in shells. */
export function exitCodeOfSignal(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

export function interruptedBy(signal: NodeJS.Signals, message: string, options?: ErrorOptions) {
  const exitCode = exitCodeOfSignal(signal);
  return new CliError({ code: 'CLI_INTERRUPTED', exitCode }, message, options);
}

/** Returns a controller that the first of these signals aborts, with the error of `interruptedBy`. */
export function stopOnSignals(...signals: readonly NodeJS.Signals[]): AbortController {
  const stop = new AbortController();
  for (const signal of signals)
    process.once(signal, () => stop.abort(interruptedBy(signal, `interrupted by ${signal}`)));
  return stop;
}

/** @returns A function that removes the listener. */
export function onSignals(signals: readonly NodeJS.Signals[], listener: NodeJS.SignalsListener) {
  for (const signal of signals) process.on(signal, listener);
  return () => {
    for (const signal of signals) process.off(signal, listener);
  };
}

/** Process group and terminal of this process: fields 5, 7 and 8 of proc_pid_stat(5). */
function terminalOfSelf() {
  const [, , group, , terminal = '0', foreground] = statOf(process.pid);
  return { controlled: terminal !== '0', inForeground: terminal !== '0' && group === foreground };
}

/**
 * Spawns a command that shares the terminal and the standard streams of this process.
 *
 * Without a controlling terminal the command gets its own session: a signal that a service manager sends to this
 * process group then reaches it once, forwarded, instead of twice.
 */
export function spawnForeground(
  command: string,
  args: readonly string[],
  options: SpawnOptions,
): ChildProcess {
  return spawn(command, args, {
    stdio: 'inherit',
    ...options,
    detached: !terminalOfSelf().controlled,
  });
}

/**
 * Forwards signals to `child` until `stop` is called.
 *
 * @param onSignal Called for each signal, including signals that the terminal delivers to the command itself.
 */
export function forwardSignals(
  child: ChildProcess,
  onSignal: (signal: NodeJS.Signals) => void = () => {},
): { stop(): void } {
  const stop = onSignals(FORWARDED, (signal) => {
    onSignal(signal);
    if (!SENT_BY_TERMINAL.has(signal) || !terminalOfSelf().inForeground) child.kill(signal);
  });
  return { stop };
}

/**
 * Waits until a child process exits.
 *
 * @returns Its exit code, or 128 plus the number of the signal that ended it.
 * @throws CliError CLI_TOOL_FAILED if it could not be started.
 */
export function exitOf(child: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    child.once('error', (error) => {
      const reason = errorCode(error) === 'ENOENT' ? 'not installed' : error.message;
      reject(toolFailed(child.spawnfile, `cannot run ${child.spawnfile}: ${reason}`));
    });
    child.once('exit', (code, signal) => {
      resolve(signal === null ? (code ?? 1) : exitCodeOfSignal(signal));
    });
  });
}

/** Runs a command in the foreground; returns and throws like `exitOf`. */
export async function runForeground(
  command: string,
  args: readonly string[],
  options: SpawnOptions = {},
): Promise<number> {
  const child = spawnForeground(command, args, options);
  return exitOf(child).finally(forwardSignals(child).stop);
}
