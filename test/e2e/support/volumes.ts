import type { TaskJson } from '../../../src/cli/client/docker-json.ts';
import { hasFailed } from '../../../src/setup/import/core/inventory.ts';
import { until } from '../../support/until.ts';
import type { TestLab } from './lab.ts';

/** Runs the commands of a user of volumes on the lab's first node. */
export function createVolumeUser(lab: TestLab) {
  const attempt = (line: string) => lab.shoal('node1', ...line.split(' '));
  const shoal = async (line: string) => {
    const { code, stdout, stderr } = await attempt(line);
    if (code !== 0) throw new Error(`shoal ${line}: exit ${code}: ${stderr}`);
    return stdout + stderr;
  };
  const get = <Answer>(path: string) => lab.call('node1', 'GET', path) as Promise<Answer>;
  const listTasks = () => get<TaskJson[]>('/tasks');
  const untilTask = (what: string, isIt: (task: TaskJson) => boolean | undefined) =>
    until(what, 120_000, async () => {
      const tasks = await listTasks();
      const failed = tasks.find(hasFailed);
      if (failed !== undefined)
        throw new Error(`${failed.Status.Err}: ${await shoal(`service logs ${failed.ID}`)}`);
      return tasks.find((task) => task.DesiredState === 'running' && isIt(task));
    });
  return {
    attempt,
    shoal,
    listTasks,
    /** Resolves to the node of the lab's only running task. */
    async untilRuns(): Promise<string> {
      const { NodeID } = await untilTask('a task runs', ({ Status }) => Status.State === 'running');
      const node = await get<{ Description: { Hostname: string } }>(`/nodes/${NodeID}`);
      return node.Description.Hostname;
    },
    untilWaits: (reason: string) => untilTask(reason, ({ Status }) => Status.Err?.endsWith(reason)),
    untilStopped: () =>
      until('no task runs', 120_000, async () =>
        (await listTasks()).every(({ Status }) => Status.State !== 'running'),
      ),
  };
}
