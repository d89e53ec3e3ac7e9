/** These checks keep a service's mount of Docker's socket from giving more rights than its author meant. */
import { isHostImage, runsAsRoot } from '../../model/host-image.ts';
import { findMeantLabel, quote } from '../../model/label-problems.ts';
import type { ServiceSpec } from '../../model/service-model.ts';
import type { Labels } from '../../model/swarm-model.ts';
import { canonicalSource, findLostRole, readSocketRights } from '../../model/task-socket.ts';

const LABEL = 'shoal.docker-socket';
/** A node replaces these mounts by the socket of the role. */
const REPLACED = ['/run/docker.sock', '/run/shoal/docker.sock'];
const FULL_SOCKETS = [...REPLACED, '/run/podman/podman.sock'];
/** Comparing a key with all names is slow, so only this many labels are looked at. */
const CANDIDATES_MAX = 64;

/** Refuses a role that would have no effect, because its label is misspelt or on the container. */
export function socketRefusal({ labels, task }: ServiceSpec): string | undefined {
  const rights = readSocketRights(labels);
  if (rights?.role === 'deployer' && rights.stacks.length === 0)
    return `label ${LABEL}=deployer needs a service of a stack: deploy it with a stack, or use viewer`;
  if (LABEL in labels) return undefined;
  const [key, role] =
    Object.entries({ ...labels, ...task.container.labels })
      .filter(([, value]) => /^(viewer|deployer)$/i.test(value))
      .slice(0, CANDIDATES_MAX)
      .find(([one]) => findMeantLabel(one) === LABEL) ?? [];
  if (key === undefined) return undefined;
  return `label ${quote(key)} ${key === LABEL ? 'has no effect on a container' : 'is unknown'}, so the socket would have full access: set ${LABEL}=${role} on the service, with '--label' or under 'deploy.labels' in a compose file`;
}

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

/** A rollback, or an older version of a stack file, removes the role without naming it. */
export function lostRoleWarnings(name: string, before: Labels, after: Labels): string[] {
  const role = findLostRole(before, after);
  if (role === undefined) return [];
  return [
    `service ${name} has lost ${LABEL}=${role}, so its socket has full access: if you did not intend that, set it again`,
  ];
}
