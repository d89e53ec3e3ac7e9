import { join } from 'node:path';
import type { Assignments, ManagerSession } from '../../control/index.js';
import { type FoundDevices, withDevices } from '../../features/devices/node/task-devices.js';
import type { NodeProxies } from '../../features/https/node/node-proxies.js';
import { describeUse } from '../../features/volumes/core/data-use.js';
import { DataGuard, type DataGuardOptions } from '../../features/volumes/storage/data-guard.js';
import { isTerminal, type TaskObject, taskName } from '../../model/service-model.js';
import type { TaskId } from '../../model/swarm-model.js';
import type { TemplateNode } from '../../model/templates.js';
import {
  chooseRuntime,
  type LogRange,
  type LogRecord,
  type PublishedTask,
  type Runtime,
  stopForShutdown,
  type TaskNetworks,
  TaskWorker,
  WORKER_CONFIG,
} from '../../runtime/index.js';
import type { Log } from '../host/log.js';
import { withHello } from './hello-task.js';
import { missingBlobOf, runtimeTaskOf } from './runtime-task.js';
import { SocketMounts, type SocketPaths } from './socket-mounts.js';
import { type CountedTask, readCounters } from './usage-counters.js';
import { UsageSampler } from './usage-sampler.js';

export interface NodeTasksOptions {
  readonly dataDir: string;
  readonly runtimes: readonly Runtime[];
  readonly session: ManagerSession;
  readonly sockets: SocketPaths;
  readonly networks: TaskNetworks;
  publish(id: TaskId, published: PublishedTask | undefined): void;
  readonly node: TemplateNode;
  readonly devices: FoundDevices;
  readonly volumes: DataGuardOptions['volumes'];
  readonly httpProxies: Pick<NodeProxies, 'extend' | 'mount' | 'lacks'>;
  dataPathAddress(): string;
  readonly log: Log;
}

export const taskJournalPath = (dataDir: string) => join(dataDir, 'tasks.json');

/** Runs the tasks assigned to this node and reports their states to the managers. */
export class NodeTasks {
  readonly usage = new UsageSampler(() =>
    readCounters(this.#running(), this.#options.runtimes, this.#options.dataPathAddress()),
  );
  readonly #options: NodeTasksOptions;
  readonly #worker: TaskWorker;
  readonly #socketMounts: SocketMounts;
  readonly #guard: DataGuard;
  readonly #kinds: ReadonlySet<Runtime['kind']>;
  readonly #unsubscribe: readonly (() => void)[];
  #assignments: Assignments;

  constructor(assignments: Assignments, options: NodeTasksOptions) {
    this.#options = options;
    this.#assignments = assignments;
    const { runtimes, session, networks, publish, node, log, dataDir, httpProxies } = options;
    this.#kinds = new Set(runtimes.map(({ kind }) => kind));
    this.#socketMounts = new SocketMounts(options.sockets, node, log);
    this.#guard = new DataGuard(options);
    this.#worker = TaskWorker.open(
      { ...WORKER_CONFIG, journalPath: taskJournalPath(dataDir) },
      {
        runtimes,
        networks: httpProxies.extend(networks),
        publish,
        log: log.child({ part: 'tasks' }),
        runtimeTask: (task) =>
          this.#socketMounts.mapSources(
            withHello(
              withDevices(
                httpProxies.mount(runtimeTaskOf(task, node, this.#assignments), task),
                task,
                options.devices,
              ),
              node,
            ),
            task.serviceLabels,
          ),
        onRunning: (pids) => void this.#socketMounts.repair(this.#assignments.tasks, pids),
        checkData: (check) => this.#guard.check(check),
        report: (reports) => {
          for (const { taskId, status } of reports)
            if (isTerminal(status.state)) this.#guard.onEnded(taskId);
          session.reportTasks(reports);
        },
      },
    );
    this.#unsubscribe = [
      session.onAssignments((after) => this.#assign(after)),
      session.onQuorum((hasQuorum) => this.#worker.setManagersReachable(hasQuorum)),
      session.onReported((reports) => this.#worker.acknowledged(reports)),
    ];
    this.#assign(assignments);
    this.#worker.setManagersReachable(session.hasQuorum);
  }

  logs(id: TaskId, query: LogRange, signal: AbortSignal): AsyncIterable<readonly LogRecord[]> {
    return this.#worker.logs(id, query, signal);
  }

  restart(...request: Parameters<TaskWorker['restart']>): Promise<boolean> {
    return this.#worker.restart(...request);
  }

  status(id: TaskId): ReturnType<TaskWorker['status']> {
    return this.#worker.status(id);
  }

  stats(): ReturnType<TaskWorker['stats']> {
    return this.#worker.stats();
  }

  /** Returns one sentence for each task that waits for its secrets from a manager, or has lost the agent's socket. */
  problems(): string[] {
    const { tasks } = this.#assignments;
    const running = this.#running().map(({ task }) => task);
    const waiting = tasks.flatMap((task) => {
      const { message } = this.#worker.status(task.id) ?? {};
      const lacks = this.#lacks(task);
      return lacks !== undefined && message === lacks ? `task ${taskName(task)} is ${lacks}` : [];
    });
    return [...waiting, ...this.#socketMounts.problems(running)];
  }

  /** Closes the worker, and leaves the tasks running. */
  async close(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    this.#guard.close();
    await this.#worker.close();
  }

  /** Stops the tasks because the host shuts down, and starts no others. */
  async shutDown(): Promise<void> {
    await this.close();
    const { runtimes, session, networks, log, dataDir } = this.#options;
    await stopForShutdown({
      runtimes,
      networks,
      log,
      tasks: this.#assignments.tasks,
      journalPath: taskJournalPath(dataDir),
      report: (reports) => session.reportTasks(reports),
    });
  }

  /** Stops all tasks; kills those that still run after `timeoutMs`. */
  async leave(timeoutMs: number): Promise<void> {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    await this.#worker.leave(timeoutMs);
    this.#guard.close();
  }

  #running(): CountedTask[] {
    return this.#assignments.tasks.flatMap((task) => {
      const { state, container } = this.#worker.status(task.id) ?? {};
      if (state !== 'running') return [];
      return { task, pid: container?.pid ?? 0, runtime: this.#choose(task).runtime };
    });
  }

  #assign(assignments: Assignments): void {
    this.#assignments = assignments;
    const { isConfirmed } = this.#options.session;
    const tasks = assignments.tasks.map((task) => {
      // Tasks that need a secret that was not saved wait for a manager.
      const lacks = isConfirmed ? undefined : this.#lacks(task);
      const service =
        task.spec.container.mounts && assignments.services.find(({ id }) => id === task.serviceId);
      const data = describeUse(task, service?.labels ?? task.serviceLabels);
      return { task, data, ...this.#choose(task), ...(lacks !== undefined && { lacks }) };
    });
    this.#worker.assign(tasks, isConfirmed);
  }

  #lacks(task: TaskObject): string | undefined {
    return missingBlobOf(task, this.#assignments) ?? this.#options.httpProxies.lacks(task);
  }

  #choose({ spec }: TaskObject): ReturnType<typeof chooseRuntime> {
    const chosen = chooseRuntime(spec.container.image, this.#kinds);
    const { runtime = 'container' } = spec;
    if (runtime === 'container' || runtime === '') return chosen;
    return {
      ...chosen,
      refusal: `tasks of the runtime ${runtime} are not supported: use container`,
    };
  }
}
