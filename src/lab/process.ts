import { setTimeout as delay } from 'node:timers/promises';
import { bootId, startTimeOf } from '../base/io/process-stat.ts';
import { commandLineOf } from '../base/io/processes.ts';

/** Identifies a process even if its pid is reused. */
export interface ProcessRecord {
  readonly pid: number;
  /** Field 22 of proc_pid_stat(5), clock ticks since boot. */
  readonly startTicks: string;
  readonly bootId: string;
}

/** @returns `undefined` if the process has exited. */
export function recordProcess(pid: number): ProcessRecord | undefined {
  const startTicks = startTimeOf(pid);
  return startTicks === undefined ? undefined : { pid, startTicks, bootId: bootId() };
}

/**
 * Whether the recorded process still runs: same pid, start time and boot, and its command line contains the consecutive
 * arguments `args`.
 */
export function isLabProcessRunning(record: ProcessRecord, args: readonly string[]): boolean {
  if (record.bootId !== bootId() || startTimeOf(record.pid) !== record.startTicks) return false;
  const commandLine = commandLineOf(record.pid);
  // The command line is empty during execve(2), for example by `nsenter`.
  return commandLine.join('') === '' || hasArguments(commandLine, args);
}

export function hasArguments(commandLine: readonly string[], args: readonly string[]): boolean {
  return commandLine.some((_, at) => args.every((arg, i) => commandLine[at + i] === arg));
}

const POLL_INTERVAL_MS = 25;

const TERM_TIMEOUT_MS = 10_000;
const KILL_TIMEOUT_MS = 5_000;

/** Stops a recorded process with SIGTERM, then SIGKILL. Does nothing if it has exited, even if its pid was reused. */
export async function endProcess(
  record: ProcessRecord,
  args: readonly string[],
  termTimeoutMs = TERM_TIMEOUT_MS,
): Promise<void> {
  for (const [signal, timeoutMs] of [
    ['SIGTERM', termTimeoutMs],
    ['SIGKILL', KILL_TIMEOUT_MS],
  ] as const) {
    const deadlineMs = performance.now() + timeoutMs;
    if (!isLabProcessRunning(record, args)) return;
    try {
      process.kill(record.pid, signal);
      // A stopped process handles SIGTERM only after SIGCONT.
      process.kill(record.pid, 'SIGCONT');
    } catch {
      return;
    }
    while (performance.now() < deadlineMs) {
      if (!isLabProcessRunning(record, args)) return;
      await delay(POLL_INTERVAL_MS);
    }
  }
}

/** Waits until a recorded process exits, without a timeout. */
export async function untilEnded(record: ProcessRecord, args: readonly string[]): Promise<void> {
  while (isLabProcessRunning(record, args)) await delay(POLL_INTERVAL_MS);
}
