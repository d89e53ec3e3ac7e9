/** The processes of a task, as runtimes report them and the API shows them. */

import type { Grace } from './lasting-data.ts';
import type { Health } from './service-model.ts';
import type { TaskId } from './swarm-model.ts';

export interface ExecSpec {
  readonly command: readonly string[];
  /** Added to the task's environment. */
  readonly env?: readonly string[];
  /** The default is the task's working directory. */
  readonly dir?: string;
  /** The default is the task's user. */
  readonly user?: string;
  /** Allocates a terminal; all output then arrives as `stdout`. */
  readonly tty: boolean;
  readonly size?: TerminalSize;
  /** Grants all capabilities. */
  readonly privileged?: boolean;
}

export interface TerminalSize {
  readonly rows: number;
  readonly columns: number;
}

export interface ExecStreams {
  /** Standard input; absent: `/dev/null`. */
  readonly stdin?: AsyncIterable<Uint8Array>;
  /** The next chunk is read when the returned promise resolves. */
  output(stream: 'stdout' | 'stderr', data: Uint8Array): Promise<void> | void;
}

export interface ExecProcess {
  /** The pid is that in the host's PID namespace. */
  readonly pid: number;
  resize(size: TerminalSize): void;
  /** Resolves to the exit code once all output is delivered. Never rejects. */
  readonly exited: Promise<number>;
}

/** Resource usage; values that the runtime cannot measure are absent. */
export interface TaskStats {
  readonly atMs: number;
  /** CPU time since the start of the task. */
  readonly cpuNs?: bigint;
  /** Part of `cpuNs` spent in the kernel. */
  readonly cpuSystemNs?: bigint;
  readonly memoryBytes?: number;
  readonly memoryMaxBytes?: number;
  readonly memoryLimitBytes?: number;
  readonly pids?: number;
  readonly pidsLimit?: number;
}

export interface TaskProcess {
  /** The pid is that in the host's PID namespace. */
  readonly pid: number;
  readonly parentPid: number;
  readonly uid: number;
  readonly startedAtMs: number;
  readonly cpuMs: number;
  readonly tty: string;
  readonly command: string;
}

export interface TaskExit {
  readonly exitCode: number;
  readonly error?: string;
  /** The kernel killed a process of the task that exceeded the memory limit. */
  readonly oomKilled?: boolean;
}

/** The current or most recent run of a task. */
export interface TaskRun extends Partial<TaskExit> {
  readonly state: 'prepared' | 'running' | 'exited';
  readonly pid: number;
  readonly health: Health;
  readonly startedAtMs?: number;
  readonly labels: Readonly<Record<string, string>>;
}

export type StopOrder = Grace & { readonly signal?: string };

/** Absent values are those of the task's spec. */
export type StopOptions = Partial<StopOrder>;

export interface TaskInsight {
  /**
   * Starts another process inside a running task. It is killed when the task exits, `signal` aborts or the agent exits.
   *
   * @throws RuntimeError `RUNTIME_NOT_FOUND`, `RUNTIME_FAILED` (the task does not run). A command that cannot be
   *   executed exits with 126 or 127 and an explanation on standard error instead.
   */
  exec(id: TaskId, spec: ExecSpec, streams: ExecStreams, signal: AbortSignal): Promise<ExecProcess>;
  /** @throws RuntimeError `RUNTIME_NOT_FOUND`, `RUNTIME_FAILED` (the task does not run). */
  stats(id: TaskId): Promise<TaskStats>;
  /** Processes of the task, oldest first. Throws like `stats`. */
  top(id: TaskId): Promise<readonly TaskProcess[]>;
}

export interface LogRange {
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly follow: boolean;
  /** Limits the log to its last records. By default all are read. */
  readonly tail?: number;
  readonly sinceMs?: number;
  readonly untilMs?: number;
  /** Requests the records' `attributes`. */
  readonly details?: boolean;
}

export interface LogRecord {
  readonly stream: 'stdout' | 'stderr';
  /** Nanoseconds since the Unix epoch. */
  readonly atNs: bigint;
  /** One line with its newline, or part of a very long line. */
  readonly data: Uint8Array;
  /** What log options such as `env` add to the line: URL-encoded pairs `KEY=VALUE`, separated by commas. */
  readonly attributes?: string;
}

/** One log stream merges at most this many services, whose ids must fit into a request line. */
export const LOG_SERVICES_MAX = 256;
