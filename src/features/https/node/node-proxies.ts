import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '../../../base/error.ts';
import { isProxyTask } from '../../../model/https/http-routes.ts';
import type { TaskObject } from '../../../model/service-model.ts';
import type { TaskId } from '../../../model/swarm-model.ts';
import type { RuntimeTask, TaskNetworks } from '../../../runtime/index.ts';
import {
  type CaddyStatus,
  CaddyTask,
  type CaddyTaskDependencies,
  isProxySettled,
  shouldRunProxy,
} from './caddy-task.ts';

/** A new route, its network and its certificate often arrive within this time, and then cost one reload. */
const SETTLE_MS = 150;
const RETRY_MS = { silent: 1_000, other: 5_000 };
const START = { pollMs: 50, msMax: 8_000 };

/** Gives the HTTP proxy's tasks on this node their networks, routes and certificates (ADR 58). */
export class NodeProxies {
  readonly #deps: CaddyTaskDependencies;
  readonly #tasks = new Map<string, CaddyTask>();
  /** These tasks run, and get no clients until their Caddy has taken a configuration. */
  readonly #unannounced = new Map<string, () => Promise<void>>();
  /** The tasks with these ids had files at the last look. */
  #kept: string | undefined;
  #timer: NodeJS.Timeout | undefined;
  #dueMs = Infinity;
  #isClosed = false;

  constructor(dependencies: CaddyTaskDependencies) {
    this.#deps = dependencies;
  }

  /** Returns the networks of tasks, extended by the steps of a proxy's task. */
  extend(inner: TaskNetworks): TaskNetworks {
    return {
      wire: async (task, netns, endpoint) => {
        if (!isProxyTask(task)) return inner.wire(task, netns, endpoint);
        this.#tasks.get(task.id)?.close(true);
        const caddy = new CaddyTask(task, netns, this.#deps);
        this.#tasks.set(task.id, caddy);
        await inner.wire(task, netns, endpoint);
        // A new task starts after this, so Caddy never listens without its routes.
        if (endpoint === 'starting') await caddy.sync();
        this.#schedule(SETTLE_MS);
      },
      unwire: (id) => {
        this.#tasks.get(id)?.close(true);
        this.#unannounced.delete(id);
        if (this.#tasks.delete(id)) this.update();
        inner.unwire(id);
      },
      announce: async (id) => {
        await this.#untilSettled(id);
        const { digest, failure } = this.#tasks.get(id)?.status ?? {};
        if (digest !== undefined || failure === undefined) await inner.announce(id);
        else this.#unannounced.set(id, () => inner.announce(id));
      },
      drain: (id) => inner.drain(id),
    };
  }

  /** Returns a proxy's task with its files, and others unchanged. */
  mount(runtimeTask: RuntimeTask, task: TaskObject): RuntimeTask {
    return isProxyTask(task) ? this.#deps.files.mount(runtimeTask) : runtimeTask;
  }

  /** Says why a task must not start yet. Without its certificates it would serve their names by plain HTTP. */
  lacks(task: TaskObject): string | undefined {
    const { assignments, files } = this.#deps;
    return isProxyTask(task) && !assignments().cluster.savesSecrets && !files.hasConfig(task.id)
      ? 'waiting for certificates from a manager'
      : undefined;
  }

  update(): void {
    const wanted = this.#deps.assignments().tasks.filter(shouldRunProxy);
    const ids = new Set([...wanted.map(({ id }) => id), ...this.#tasks.keys()]);
    if (this.#isClosed) return;
    if (this.#tasks.size > 0) this.#schedule(SETTLE_MS);
    if (this.#kept === [...ids].join()) return;
    this.#kept = [...ids].join();
    this.#keepFiles(ids);
  }

  statuses(): { taskId: string; status: CaddyStatus; unsettledMs: number }[] {
    return Array.from(this.#tasks, ([taskId, { status, unsettledMs }]) => ({
      taskId,
      status,
      unsettledMs,
    }));
  }

  /** @param forget The node leaves its swarm, and its tasks have ended. */
  close(forget: boolean): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    for (const caddy of this.#tasks.values()) caddy.close(false);
    if (forget) this.#keepFiles(new Set());
  }

  #keepFiles(taskIds: ReadonlySet<string>): void {
    try {
      this.#deps.files.keep(taskIds);
    } catch (error) {
      this.#deps.log.warn({ error: errorMessage(error) }, 'files of HTTP proxy not deleted');
    }
  }

  async #untilSettled(id: TaskId): Promise<void> {
    for (const endMs = performance.now() + START.msMax; performance.now() < endMs;) {
      const caddy = this.#tasks.get(id);
      await caddy?.sync();
      if (caddy === undefined || this.#isClosed || isProxySettled(caddy.status)) return;
      await delay(START.pollMs);
    }
  }

  #schedule(afterMs: number): void {
    const dueMs = performance.now() + afterMs;
    if (this.#isClosed || dueMs >= this.#dueMs) return;
    clearTimeout(this.#timer);
    this.#dueMs = dueMs;
    this.#timer = setTimeout(() => {
      this.#dueMs = Infinity;
      for (const [id, caddy] of this.#tasks)
        void caddy.sync().then(() => {
          const { status } = caddy;
          const announce = this.#unannounced.get(id);
          if (status.digest !== undefined && this.#unannounced.delete(id)) void announce?.();
          if (!isProxySettled(status))
            this.#schedule(RETRY_MS[status.failure?.kind === 'silent' ? 'silent' : 'other']);
        });
    }, afterMs).unref();
  }
}
