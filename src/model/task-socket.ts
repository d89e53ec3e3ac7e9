/** The role of a task that mounts Docker's socket (ADR 39). */
import { cleanPath } from '../base/paths.ts';
import type { Rights } from './access.ts';
import { readLabel } from './labels.ts';
import { NAMESPACE_LABEL, type TaskObject, type TaskSpec } from './service-model.ts';
import type { Labels } from './swarm-model.ts';

/** Resolves `.` and `..` in an absolute path. On all current distributions `/var/run` is a link to `/run`. */
export function canonicalSource(path: string): string {
  return cleanPath(path).replace(/^\/var\/run(?=\/|$)/, '/run');
}

/** Returns the rights of the socket under a service's labels, or `undefined` if they are not restricted. */
export function readSocketRights(labels: Labels): Rights | undefined {
  const role = readLabel('shoal.docker-socket', labels);
  if (role === 'agent' || role === 'engine') return undefined;
  const stack = role === 'deployer' ? labels[NAMESPACE_LABEL] : undefined;
  return { role, stacks: stack ? [stack] : [], grants: [] };
}

export const findLostRole = (before: Labels, after: Labels) =>
  readSocketRights(after) === undefined ? readSocketRights(before)?.role : undefined;

/**
 * Releases before 0.6 ignore the role, and would mount the full socket, also in a running task. Each of them first expands
 * the task's templates, and gives up at this variable. Later releases drop it.
 */
export const OLD_NODE_GUARD = 'SHOAL={{the role of the socket needs Shoal 0.6 on this node}}';

/** Dispatchers compare specs by identity. */
const guardedSpecs = new WeakMap<TaskSpec, TaskSpec>();

/** Returns the task as its node receives and saves it. */
export function guardFromOldNodes(task: TaskObject): TaskObject {
  if (readSocketRights(task.serviceLabels) === undefined) return task;
  const { container } = task.spec;
  const env = [OLD_NODE_GUARD, ...(container.env ?? [])];
  const spec = guardedSpecs.get(task.spec) ?? { ...task.spec, container: { ...container, env } };
  guardedSpecs.set(task.spec, spec);
  return { ...task, spec };
}
