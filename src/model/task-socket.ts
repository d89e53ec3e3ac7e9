/** The role of a task that mounts Docker's socket (ADR 39). */
import { cleanPath } from '../base/paths.ts';
import type { Rights } from './access.ts';
import { readLabel } from './labels.ts';
import { type ContainerSpec, NAMESPACE_LABEL } from './service-model.ts';
import type { Labels } from './swarm-model.ts';

/** Resolves `.` and `..` in an absolute path. On all current distributions `/var/run` is a link to `/run`. */
export function canonicalSource(path: string): string {
  return cleanPath(path).replace(/^\/var\/run(?=\/|$)/, '/run');
}

/** Only a node knows its `--engine-socket`, so the socket is recognized by its name. */
const SOCKET_NAME = /\/(?:docker|podman)\.sock$/;

/** Returns the labels with the role that the mounts imply: `viewer` if all those of the socket are read-only. */
export function withSocketRole(labels: Labels, { mounts }: Pick<ContainerSpec, 'mounts'>): Labels {
  const sockets = mounts?.filter(
    ({ type, source = '' }) => type === 'bind' && SOCKET_NAME.test(cleanPath(source)),
  );
  const isReadOnly = sockets?.length && sockets.every(({ readOnly }) => readOnly);
  // A stored label can be invalid, and then counts as absent.
  const hasRole = () => labels['shoal.docker-socket'] === readLabel('shoal.docker-socket', labels);
  return isReadOnly && !hasRole() ? { ...labels, 'shoal.docker-socket': 'viewer' } : labels;
}

/** Returns the rights of the socket under the labels of `withSocketRole`, or `undefined` if they are not restricted. */
export function readSocketRights(labels: Labels): Rights | undefined {
  const role = readLabel('shoal.docker-socket', labels);
  if (role === 'agent' || role === 'engine') return undefined;
  const stack = role === 'deployer' ? labels[NAMESPACE_LABEL] : undefined;
  return { role, stacks: stack ? [stack] : [], grants: [] };
}
