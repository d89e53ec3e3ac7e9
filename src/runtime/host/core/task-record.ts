import type { HealthConfig } from '../../../model/service-model.ts';
import type { TaskId } from '../../../model/swarm-model.ts';
import type { LogOptions } from './log-options.ts';

/** The file `task.json`: what a later agent needs to manage the task and to run commands inside it. */
export interface TaskRecord {
  readonly id: TaskId;
  readonly name: string;
  readonly containerId: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly network: 'resolver' | 'isolated' | 'host';
  readonly log: LogOptions | null;
  readonly stopSignal: number;
  readonly health?: HealthConfig;
  readonly cgroups: { readonly folders: readonly string[]; readonly procs: readonly string[] };
  readonly hasDefaultUser?: true;
  /** Also provides the defaults of `docker exec`. */
  readonly command: CommandRecord;
}

export interface CommandRecord {
  readonly argv: readonly string[];
  readonly env: readonly string[];
  readonly cwd: string;
  readonly uid: number;
  readonly gid: number;
  readonly groups: readonly number[];
  /** Hexadecimal bit mask. */
  readonly capabilities: string;
  readonly noNewPrivileges: boolean;
  readonly limits: readonly LimitRecord[];
}

/** Arguments of setrlimit(2); -1: unlimited. */
export interface LimitRecord {
  readonly resource: number;
  readonly soft: number;
  readonly hard: number;
}
