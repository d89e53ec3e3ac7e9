import { isDeepStrictEqual } from 'node:util';
import { describeUse } from '../../../src/features/volumes/core/data-use.ts';
import { DataGuard } from '../../../src/features/volumes/storage/data-guard.ts';
import type { LocalVolumes } from '../../../src/features/volumes/storage/local-volumes.ts';
import { isTerminal, type TaskObject, type TaskStatus } from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import { withCauses } from '../../../src/model/task-causes.ts';
import { TaskCore } from '../../../src/runtime/core/task-core.ts';
import type { ActionOutcome, TaskAction, TaskInput } from '../../../src/runtime/core/task-input.ts';
import { WORKER_CONFIG } from '../../../src/runtime/io/worker.ts';
import { SimNode } from '../cluster/node.ts';
import type { ClusterWorld } from '../cluster/world.ts';
import type { Checker } from './checker.ts';
import { type Host, volumeOf } from './host.ts';

const TICK_MS = 250;

/** An installation of the agent with the product's task core and data guard, on a simulated host. */
export class DataNode extends SimNode {
  readonly host: Host;
  readonly volumes: LocalVolumes;
  readonly #world: ClusterWorld;
  readonly #checker: Checker;
  readonly #onReport: () => void;
  /** The assignments and the statuses are on the disk. */
  #tasks: readonly TaskObject[] = [];
  readonly #statuses = new Map<TaskId, TaskStatus>();
  #version = -1;
  #agent: { readonly core: TaskCore; readonly guard: DataGuard } | undefined;
  #isUninstalled = false;

  constructor(
    world: ClusterWorld,
    checker: Checker,
    host: Host,
    parts: ConstructorParameters<typeof SimNode>,
  ) {
    super(...parts);
    this.host = host;
    this.#world = world;
    this.#checker = checker;
    this.#onReport = () => parts[4].onReport(this);
    this.volumes = host.openVolumes((name) =>
      this.#tasks
        .filter((task) => {
          const { state, data } = this.#statuses.get(task.id) ?? task.status;
          return volumeOf(task) === name && !isTerminal(state) && data?.wait === undefined;
        })
        .map(({ id }) => id),
    );
    this.#tick();
  }

  override onAssignments(version: number, tasks: readonly TaskObject[]): void {
    if (version < this.#version || this.#agent === undefined) return;
    const isSame = version === this.#version;
    this.#version = version;
    this.#tasks = tasks.filter(({ status }) => !['new', 'pending'].includes(status.state));
    const ended = this.#tasks.filter(({ status }) => isTerminal(status.state));
    // A new session repeats the statuses, which a restored snapshot lacks.
    for (const { id, status } of this.#tasks) {
      const own = this.#statuses.get(id);
      if (
        own !== undefined &&
        (own.state !== status.state || own.error !== status.error) &&
        !isTerminal(status.state)
      )
        this.unreported.set(id, own);
    }
    if (isSame) return;
    this.#assign(true);
    this.#step({ kind: 'acknowledged', ids: ended.map(({ id }) => id) });
  }

  /** Returns all tasks that may still run on the host. */
  listTasks(): TaskObject[] {
    const started = [...this.host.containers.values()].map(({ task }) => task);
    return [...this.#tasks, ...this.#world.store.tasksOnNode(this.id), ...started];
  }

  /** The power fails. */
  override crash(): void {
    this.killAgent();
    this.isUp = false;
    for (const container of this.host.containers.values()) container.state = 'exited';
  }

  /** The next tick starts another agent. */
  killAgent(): void {
    this.#agent?.guard.close();
    this.#agent = undefined;
    this.#version = -1;
  }

  /** The agent's data folder is gone, and its containers run on. */
  uninstall(): void {
    this.killAgent();
    this.#isUninstalled = true;
    this.isUp = false;
  }

  kill(id: TaskId): void {
    const container = this.host.containers.get(id);
    if (container?.state !== 'running') return;
    container.state = 'exited';
    if (container.owner === this.id) this.#step({ kind: 'exited', id, exitCode: 137 });
  }

  #tick(): void {
    if (this.#isUninstalled) return;
    if (this.isUp && this.#agent === undefined) this.#boot();
    this.#step({ kind: 'managers', isReachable: this.isReachable && this.#world.hasLeader });
    if ((this.#agent?.core.nextDeadlineMs() ?? Infinity) <= this.#world.time.nowMs)
      this.#step({ kind: 'timeout' });
    this.#world.time.after(TICK_MS, () => this.#tick());
  }

  #boot(): void {
    const node = { id: this.id, hostname: this.host.name };
    this.#agent = {
      core: new TaskCore(WORKER_CONFIG, new Map(this.#statuses)),
      guard: new DataGuard({ volumes: this.volumes, node, log: { warn() {} } }),
    };
    this.#assign(false);
    const tasks = [...this.host.containers.values()]
      .filter(({ owner }) => owner === this.id)
      .map(({ task: { id }, state }) => ({
        id,
        containerId: id,
        state,
        pid: 1,
        exitCode: 137,
        health: 'none' as const,
        labels: {},
      }));
    this.#step({ kind: 'found', runtime: 'engine', tasks });
  }

  #assign(isConfirmed: boolean): void {
    const tasks = this.#tasks.map((task) => ({
      task,
      runtime: 'engine' as const,
      data: describeUse(task, task.serviceLabels),
    }));
    this.#step({ kind: 'assignments', tasks, isConfirmed });
  }

  #step(input: TaskInput): void {
    const agent = this.#agent;
    if (agent === undefined) return;
    const { time } = this.#world;
    agent.core.step(input, time.nowMs);
    const { actions, reports, forgotten } = agent.core.takeReady();
    for (const action of actions) {
      if (action.kind === 'cancel' || action.kind === 'unwire') continue;
      const delayMs = this.#world.within(action.kind === 'stop' ? [10, 3_000] : [1, 300]);
      time.after(delayMs, async () => {
        if (agent !== this.#agent) return;
        const outcome = await this.#perform(action, agent.guard);
        if (agent !== this.#agent) return;
        this.#step({ kind: 'done', id: action.id, action: action.action, outcome });
      });
    }
    for (const { id, status: draft } of reports) {
      const status = { ...withCauses(draft, this.#statuses.get(id)), atMs: time.nowMs };
      if (isDeepStrictEqual({ ...this.#statuses.get(id), atMs: time.nowMs }, status)) continue;
      this.#statuses.set(id, status);
      this.unreported.set(id, status);
      if (isTerminal(status.state)) agent.guard.onEnded(id);
    }
    for (const id of forgotten) this.#statuses.delete(id);
    if (reports.length > 0) this.#onReport();
  }

  async #perform(action: TaskAction, guard: DataGuard): Promise<ActionOutcome> {
    const { id } = action;
    const { containers, copies } = this.host;
    const container = containers.get(id);
    switch (action.kind) {
      case 'check':
        return { kind: 'checked', ...(await guard.check(action)) };
      case 'prepare': {
        const { task } = action;
        const volume = volumeOf(task) ?? '';
        if (!copies.has(volume)) copies.set(volume, { rows: [] });
        containers.set(id, { task, volume, owner: this.id, state: 'prepared' });
        return { kind: 'prepared', containerId: id };
      }
      case 'start':
        if (container === undefined) return { kind: 'failed', error: 'no container', isGone: true };
        container.state = 'running';
        this.#checker.onStart(this.host, container);
        return { kind: 'started', containerId: id, pid: 1, health: 'none' };
      case 'stop':
        this.kill(id);
        return { kind: 'done' };
      case 'remove':
        containers.delete(id);
        return { kind: 'done' };
      default:
        return { kind: 'done' };
    }
  }
}
