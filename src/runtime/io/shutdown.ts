import { waitAtMost } from '../../base/io/wait-at-most.ts';
import type { Logger } from '../../base/logger.ts';
import { chooseGrace, type Grace, holdsData } from '../../model/lasting-data.ts';
import { type ContainerSpec, isTerminal, type TaskStatus } from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import { writeReason } from '../../model/task-reasons.ts';
import { STOP_EXTRA_MS_MAX } from '../core/next-step.ts';
import type { Runtime } from '../core/runtime.ts';
import { TaskJournal } from './task-journal.ts';
import type { TaskNetworks, WorkerTaskReport } from './worker.ts';

/** This time is enough for other nodes to stop sending new flows. Open connections do not delay a shutdown. */
const DRAIN_MS_MAX = 2000;

export interface Shutdown {
  readonly runtimes: readonly Pick<Runtime, 'kind' | 'list' | 'stop'>[];
  /** The assignments, which have the grace periods. Other tasks get the default. */
  readonly tasks: readonly {
    readonly id: string;
    readonly spec: { readonly container: Pick<ContainerSpec, 'stopGracePeriodMs' | 'mounts'> };
  }[];
  readonly journalPath: string;
  readonly log: Logger;
  /** Selects the tasks that are suspended instead of failed. The next agent runs them again under their IDs. */
  resumes?(id: TaskId): boolean;
  /** `networks` is absent if no agent runs. */
  readonly networks?: Pick<TaskNetworks, 'drain' | 'unwire'>;
  report?(reports: readonly WorkerTaskReport[]): void;
}

/**
 * Stops all running tasks at once, each with its stop signal and grace period. They count as failed whatever their exit
 * code, as after a power loss, so that a job or a task with the restart condition `on-failure` runs again. No worker may
 * use the runtimes or the journal meanwhile.
 */
export async function stopForShutdown(shutdown: Shutdown): Promise<void> {
  const { runtimes, journalPath, log } = shutdown;
  const statuses = new Map<TaskId, TaskStatus>();
  const journal = new TaskJournal(journalPath, statuses, log);
  for (const [id, status] of journal.read()) statuses.set(id, status);
  const stops = runtimes.map(async (runtime) => {
    // An engine that does not answer has stopped its containers, or will do so itself.
    const known = await runtime.list().catch(() => []);
    const reports = known
      .filter(({ state }) => state === 'running')
      .map(({ id, containerId }) => ({
        taskId: id,
        status: finalStatus(statuses.get(id), containerId, shutdown.resumes?.(id) === true),
      }));
    if (reports.length === 0) return;
    // Save the final states before the first signal, because the power may go at any time.
    for (const { taskId, status } of reports) statuses.set(taskId, status);
    journal.touch();
    journal.flush(true);
    log.info({ runtime: runtime.kind, tasks: reports.length }, 'stopping tasks for the shutdown');
    await Promise.all(reports.map((report) => stopTask(shutdown, runtime, report)));
  });
  await Promise.all(stops);
}

/** Without an agent, only the specs are known, so every mount that may hold lasting data counts. */
export function findGrace(tasks: Shutdown['tasks'], taskId: TaskId): Grace {
  const { stopGracePeriodMs, mounts = [] } =
    tasks.find(({ id }) => id === taskId)?.spec.container ?? {};
  return chooseGrace(stopGracePeriodMs, mounts.some(holdsData));
}

function finalStatus(
  saved: TaskStatus | undefined,
  containerId: string,
  resumes: boolean,
): TaskStatus {
  if (saved !== undefined && isTerminal(saved.state)) return saved;
  const suspensions = (saved?.suspensions ?? 0) + Number(resumes);
  const stopped = {
    atMs: Date.now(),
    container: { id: containerId, pid: 0 },
    ...(suspensions > 0 && { suspensions }),
    ...(saved?.switchover && { switchover: saved.switchover }),
  };
  if (resumes) return { ...stopped, state: 'accepted', message: 'accepted' };
  return {
    ...stopped,
    state: 'failed',
    message: saved?.message ?? 'started',
    error: writeReason('hostShutDown'),
    causes: ['hostShutDown'],
  };
}

async function stopTask(
  { tasks, networks, report, log }: Shutdown,
  runtime: Pick<Runtime, 'stop'>,
  { taskId, status }: WorkerTaskReport,
): Promise<void> {
  const grace = findGrace(tasks, taskId);
  await succeedsWithin(networks?.drain(taskId), DRAIN_MS_MAX);
  if (!(await succeedsWithin(runtime.stop(taskId, grace), grace.graceMs + STOP_EXTRA_MS_MAX))) {
    log.warn({ task: taskId }, 'task did not stop');
    return;
  }
  // Remove the interfaces before the report, because the managers then reuse the task's addresses.
  networks?.unwire(taskId);
  report?.([{ taskId, status }]);
}

/** @returns False if the work fails or takes longer. */
async function succeedsWithin(work: Promise<void> | undefined, limitMs: number): Promise<boolean> {
  const [outcome] = (await waitAtMost(limitMs, Promise.allSettled([work]))) ?? [];
  return outcome?.status === 'fulfilled';
}
