/** The role of a task that mounts Docker's socket (ADR 39). */
import { cleanPath } from '../base/paths.ts';
import type { Rights } from './access.ts';
import { readLabel } from './labels.ts';
import { NAMESPACE_LABEL } from './service-model.ts';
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
