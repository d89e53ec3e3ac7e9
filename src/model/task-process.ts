/** The processes of a task, as runtimes report them and the API shows them. */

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
