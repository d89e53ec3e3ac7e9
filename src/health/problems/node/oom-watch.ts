import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import { findOomEvents, readCgroupLayout } from '../../../runtime/index.ts';
import { GrowthWatch, LISTED_MAX, type NodeReport } from '../index.ts';

/** A pool of workers that loses one every few minutes stays listed. */
const MEMORY_MS = 600_000;

interface Watched {
  /** The file is absent if the host has no memory controller. */
  readonly file: string | undefined;
  readonly kills: GrowthWatch;
}

/** Finds the running tasks that have lost processes to the OOM killer. The kernel counts those in the control group. */
export class OomWatch {
  readonly #layout = readCgroupLayout();
  /** The key is the task with its process. */
  #watched = new Map<string, Watched>();

  find({ assignments, tasks }: SwarmView<'tasks'>): NodeReport['oomKills'] {
    const [before, nowMs] = [this.#watched, performance.now()];
    this.#watched = new Map();
    const found = assignments.tasks.flatMap(({ id, runningAtMs }) => {
      const { state, container, atMs = 0 } = tasks?.worker.status(id) ?? {};
      if (state !== 'running' || !container?.pid) return [];
      const key = `${id} ${container.pid}`;
      const cgroup = `/proc/${container.pid}/cgroup`;
      const { file, kills } = before.get(key) ?? {
        file: findOomEvents(this.#layout, id, container.id, readOrEmpty(cgroup)),
        kills: new GrowthWatch(nowMs - Math.max(0, Date.now() - (runningAtMs ?? atMs)), MEMORY_MS),
      };
      this.#watched.set(key, { file, kills });
      const count = Number(/^oom_kill (\d+)$/m.exec(file ? readOrEmpty(file) : '')?.[1] ?? 0);
      const recent = kills.update(count, nowMs);
      return recent ? { task: id, count: recent.amount, withinMs: recent.withinMs } : [];
    });
    return found.length > 0 ? found.slice(0, LISTED_MAX) : undefined;
  }
}
