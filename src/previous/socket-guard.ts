import type { TaskObject } from '../model/service-model.ts';

/** Releases 0.6 to 0.9 add this invalid template to a task whose Docker socket has a role, so that earlier ones fail it. */
export const SOCKET_GUARD = 'SHOAL={{the role of the socket needs Shoal 0.6 on this node}}';

/** Removes the variable from a task that a manager of 0.9 has assigned. */
export function withoutSocketGuard<Task extends Pick<TaskObject, 'spec'>>(task: Task): Task {
  const { container } = task.spec;
  if (container.env?.[0] !== SOCKET_GUARD) return task;
  const env = container.env.slice(1);
  return { ...task, spec: { ...task.spec, container: { ...container, env } } };
}
