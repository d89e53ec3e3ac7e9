/** These checks keep a service's mount of Docker's socket from giving more rights than its author meant. */
import { isHostImage, runsAsRoot } from '../../model/host-image.ts';
import { quote } from '../../model/label-problems.ts';
import type { ServiceSpec } from '../../model/service-model.ts';
import { canonicalSource, readSocketRights } from '../../model/task-socket.ts';

const LABEL = 'shoal.docker-socket';
/** A node replaces these mounts by the socket of the role. */
const REPLACED = ['/run/docker.sock', '/run/shoal/docker.sock'];
const FULL_SOCKETS = [...REPLACED, '/run/podman/podman.sock'];

/** Names the ways to a socket with all rights that no role restricts, unless the label asks for full access. */
export function socketWarnings({ labels, task: { container } }: ServiceSpec): string[] {
  const role = readSocketRights(labels)?.role;
  if (role === undefined && LABEL in labels) return [];
  const sources = (container.mounts ?? []).flatMap(({ type, source, volume }) => {
    const path = type === 'bind' ? source : volume?.driver?.options?.['device'];
    if (!path?.startsWith('/')) return [];
    const real = canonicalSource(path);
    const isReplaced = type === 'bind' && REPLACED.includes(real);
    const folder = real === '/' ? real : `${real}/`;
    return FULL_SOCKETS.some((one) => `${one}/`.startsWith(folder)) ? { path, isReplaced } : [];
  });
  const other = sources.find(({ isReplaced }) => !isReplaced);
  return [
    other &&
      `the mount of ${quote(other.path)} includes a socket with full access, even when mounted read-only, and the label ${LABEL} does not restrict it: mount only what the tasks need${role ? '' : `, or set ${LABEL}=agent to accept that`}`,
    role &&
      isHostImage(container.image) &&
      runsAsRoot(container) &&
      `label ${LABEL}=${role} does not confine root on the host: remove its user, or set another`,
  ].filter((text) => typeof text === 'string');
}
