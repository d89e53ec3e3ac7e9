/**
 * Fills in a task's default privileges on its way to a node. A node applies no default of its own, so a task gets the same
 * user and socket role whichever release runs it, and whichever release has saved the node's assignments.
 */
import { DEFAULT_HOST_USER, needsDefaultUser } from '../../../model/host-image.ts';
import type { TaskObject } from '../../../model/service-model.ts';
import { withSocketRole } from '../../../model/task-socket.ts';
import type { AssignedTask } from '../../wire/task-model.ts';

/** Specs are compared by identity, so each has one copy with the default user. */
const withUser = new WeakMap<TaskObject['spec'], TaskObject['spec']>();

export function withDefaultPrivileges(stored: TaskObject): AssignedTask {
  const { container } = stored.spec;
  const serviceLabels = withSocketRole(stored.serviceLabels, container);
  const task = serviceLabels === stored.serviceLabels ? stored : { ...stored, serviceLabels };
  if (!needsDefaultUser(container)) return task;
  const spec = withUser.getOrInsertComputed(stored.spec, (original) => ({
    ...original,
    container: { ...container, user: DEFAULT_HOST_USER },
  }));
  return { ...task, spec, hasDefaultUser: true };
}
