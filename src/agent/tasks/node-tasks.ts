import { join } from 'node:path';
import { waitAtMost } from '../../base/io/wait-at-most.ts';
import type { Assignments, ManagerSession } from '../../control/index.ts';
import type { DataUse, TaskData } from '../../model/data-identity.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';
import { isTerminal, type TaskObject, taskName } from '../../model/service-model.ts';
import type { Labels, TaskId } from '../../model/swarm-model.ts';
import type { TemplateNode } from '../../model/templates.ts';
import { isSuspended, type Switchover } from '../../model/updates/switchover.ts';
import {
  chooseRuntime,
  type DataCheck,
  type PublishedTask,
  type ReadinessWatch,
  type Runtime,
  type RuntimeTask,
  stopForShutdown,
  type TaskNetworks,
  TaskWorker,
  type WatchedService,
  WORKER_CONFIG,
} from '../../runtime/index.ts';
import type { Log } from '../host/log.ts';
import { withHello } from './hello-task.ts';
import { KeptVolumes } from './kept-volumes.ts';
import { missingBlobOf, runtimeTaskOf } from './runtime-task.ts';
import type { Runtimes } from './runtimes.ts';
import { SocketMounts, type SocketPaths } from './socket-mounts.ts';
import type { StartCondition } from './start-condition.ts';
import { isTaskWorking } from './task-activity.ts';
import { findHold, onHoldsChanged } from './task-holds.ts';
import { type CountedTask, readCounters } from './usage-counters.ts';
import { UsageSampler } from './usage-sampler.ts';

/** Lets a feature take part in the life of this node's tasks. */
export interface TaskHooks {
  /** Adds steps to the wiring of tasks. */
  extendNetworks?(networks: TaskNetworks): TaskNetworks;
  /** Changes what the runtime starts. @throws Error, whose message becomes the task's error. */
  adapt?(runtimeTask: RuntimeTask, task: TaskObject): RuntimeTask;
  /** Says what a task must wait for while the assignments are those from the disk. */
  lacks?(task: TaskObject): string | undefined;
  /** Returns the ports and host names at which the tasks of a service with these labels are probed. */
  routedPorts?(labels: Labels): WatchedService['routed'];
  /** Returns the local data of a task, which `checkData` then checks before the task starts. */
  describeData?(task: TaskObject, assignments: Assignments): DataUse | undefined;
  checkData?(
    check: DataCheck,
  ): Promise<{ readonly data: TaskData; readonly error?: string }> | undefined;
  onEnded?(id: TaskId): void;
  /** The worker stops following the tasks. May be called twice. */
  close?(): void;
}

/** Returns the first answer that one of the hooks gives. */
export function askTaskHooks<Answer>(
  all: readonly TaskHooks[],
  ask: (hooks: TaskHooks) => Answer | undefined,
): Answer | undefined {
  return all.reduce<Answer | undefined>((answer, hooks) => answer ?? ask(hooks), undefined);
}

export interface NodeTasksOptions {
  readonly dataDir: string;
  readonly runtimes: readonly Runtime[];
  readonly condition: StartCondition;
  readonly suspectNode: Runtimes['suspect'];
  readonly session: ManagerSession;
  readonly sockets: SocketPaths;
  readonly networks: TaskNetworks;
  publish(id: TaskId, published: PublishedTask | undefined): void;
  watch(watch: ReadinessWatch): Promise<string | undefined>;
  hasStopped(switchover: Switchover): Promise<boolean>;
  readonly node: TemplateNode;
  readonly hooks: readonly TaskHooks[];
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
  readonly worker: TaskWorker;
  readonly #socketMounts: SocketMounts;
  readonly #keptVolumes: KeptVolumes;
  readonly #kinds: ReadonlySet<Runtime['kind']>;
  readonly #unsubscribe: readonly (() => void)[];
  #assignments: Assignments;

  constructor(assignments: Assignments, options: NodeTasksOptions) {
    this.#options = options;
    this.#assignments = assignments;
    const { runtimes, session, networks, publish, watch, node, log, dataDir, hooks } = options;
    this.#kinds = new Set(runtimes.map(({ kind }) => kind));
    this.#socketMounts = new SocketMounts(options.sockets, node, log);
    this.#keptVolumes = new KeptVolumes(runtimes, log);
    this.worker = TaskWorker.open(
      { ...WORKER_CONFIG, journalPath: taskJournalPath(dataDir) },
      {
        runtimes,
        networks: hooks.reduce((inner, one) => one.extendNetworks?.(inner) ?? inner, networks),
        publish,
        watch,
        hasStopped: (switchover) => options.hasStopped(switchover),
        suspectNode: options.suspectNode,
        log: log.child({ part: 'tasks' }),
        runtimeTask: (task) => {
          const adapted = hooks.reduce(
            (inner, one) => one.adapt?.(inner, task) ?? inner,
            runtimeTaskOf(task, node, this.#assignments),
          );
          return this.#socketMounts.mapSources(withHello(adapted, node), task);
        },
        onRunning: (pids) => void this.#socketMounts.repair(this.#assignments.tasks, pids),
        checkData: (check) =>
          askTaskHooks(hooks, (one) => one.checkData?.(check)) ?? Promise.resolve({ data: {} }),
        report: (reports) => {
          for (const { taskId, status } of reports)
            if (isTerminal(status.state) || isSuspended(status))
              for (const one of hooks) one.onEnded?.(taskId);
          // A task may have started on a volume that was missing at the last repair.
          if (reports.some(({ status }) => status.state === 'running' && status.data?.versions))
            this.#keptVolumes.repair();
          session.reportTasks(reports);
        },
      },
    );
    this.#unsubscribe = [
      session.onAssignments((after) => this.#assign(after)),
      options.condition.onChange(() => this.#passFaults()),
      session.onSaveFailed((error) => void options.suspectNode(error)),
      onHoldsChanged(() => this.#assignTasks()),
      session.onQuorum((hasQuorum) => this.worker.setManagersReachable(hasQuorum)),
      session.onReported((reports) => this.worker.acknowledged(reports)),
    ];
    this.#passFaults();
    this.#assign(assignments);
    this.worker.setManagersReachable(session.hasQuorum);
  }

  /** Returns a problem for each task that waits for its secrets from a manager, or has lost the agent's socket. */
  problems(): DetectedProblem[] {
    const { tasks } = this.#assignments;
    const running = this.#running().map(({ task }) => task);
    const waiting = tasks.flatMap((task) => {
      const { message } = this.worker.status(task.id) ?? {};
      const lacks = this.#lacks(task);
      if (lacks === undefined || message !== lacks) return [];
      return createProblem('task_blocked/waiting', { task: taskName(task), lacks });
    });
    return [...waiting, ...this.#socketMounts.problems(running)];
  }

  /** See `isTaskWorking`. */
  async isWorking(task: TaskObject, logAgeMs: number): Promise<boolean> {
    const runtime = this.#options.runtimes.find(({ kind }) => kind === this.#choose(task).runtime);
    const pid = this.worker.status(task.id)?.container?.pid ?? 0;
    return runtime !== undefined && isTaskWorking(runtime, task.id, pid, logAgeMs);
  }

  /** Closes the worker, and leaves the tasks running. */
  async close(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    for (const hooks of this.#options.hooks) hooks.close?.();
    this.#keptVolumes.close();
    await this.worker.close();
    this.#socketMounts.roles.update([]);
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
    await Promise.all([
      this.worker.leave(timeoutMs),
      waitAtMost(timeoutMs, this.#keptVolumes.release()),
    ]);
    this.#socketMounts.roles.update([]);
    for (const hooks of this.#options.hooks) hooks.close?.();
  }

  #passFaults(): void {
    for (const runtime of ['host', 'engine'] as const)
      this.worker.setFault(runtime, this.#options.condition.find(runtime)?.evidence);
  }

  #running(): CountedTask[] {
    return this.#assignments.tasks.flatMap((task) => {
      const { state, container } = this.worker.status(task.id) ?? {};
      if (state !== 'running') return [];
      return { task, pid: container?.pid ?? 0, runtime: this.#choose(task).runtime };
    });
  }

  #assign(assignments: Assignments): void {
    this.#assignments = assignments;
    this.#socketMounts.roles.update(assignments.tasks);
    this.#keptVolumes.set(assignments.keptVolumes);
    this.#assignTasks();
  }

  #assignTasks(): void {
    const assignments = this.#assignments;
    const { isConfirmed } = this.#options.session;
    const tasks = assignments.tasks.map((task) => {
      // Tasks that need a secret that was not saved wait for a manager.
      const lacks = isConfirmed ? undefined : this.#lacks(task);
      const data = askTaskHooks(this.#options.hooks, (one) =>
        one.describeData?.(task, assignments),
      );
      const isWatched = task.jobIteration === undefined;
      return {
        task,
        data,
        isWatched,
        hold: findHold(task),
        ...this.#choose(task),
        ...(lacks !== undefined && { lacks }),
      };
    });
    this.worker.assign(tasks, isConfirmed);
  }

  #lacks(task: TaskObject): string | undefined {
    return (
      missingBlobOf(task, this.#assignments) ??
      askTaskHooks(this.#options.hooks, (one) => one.lacks?.(task))
    );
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
