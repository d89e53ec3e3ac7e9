import t from 'tap';
import {
  NO_OWN_ASSIGNMENTS,
  projectOwn,
} from '../../../src/control/dispatch/core/own-assignments.ts';
import type { TaskObject } from '../../../src/model/service-model.ts';
import { expandContainer } from '../../../src/model/templates.ts';
import { taskOf } from '../orchestrate/objects.ts';

const NODE = { id: 'n', hostname: 'n', architecture: 'x86_64', os: 'linux' };
const none = () => undefined;
const sourceOf = (task: TaskObject) => ({
  attachments: [],
  tasks: [task],
  service: none,
  secret: none,
  config: none,
});

t.test(
  'only a task with a role gets the guard, which is sent once and has no effect',
  async (t) => {
    for (const [value, count] of [
      ['agent', 1],
      ['viewer', 2],
    ] as const) {
      const task = taskOf('a', {
        serviceLabels: { 'shoal.docker-socket': value },
        spec: { container: { image: 'web', env: ['A=b'] } },
        status: { state: 'assigned', atMs: 0, message: '' },
      });
      const first = projectOwn(sourceOf(task), NO_OWN_ASSIGNMENTS);
      const sent = first.tasks.get(task.id) ?? task;
      t.equal(sent.spec.container.env?.length, count);
      t.strictSame(expandContainer(sent, NODE).env, ['A=b']);
      const reported = { ...task, status: { ...task.status, state: 'running' } } as const;
      t.equal(projectOwn(sourceOf(reported), first).tasks.get(task.id), sent);
    }
  },
);
