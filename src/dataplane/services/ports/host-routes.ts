/**
 * Decides how a host-mode port reaches its task (ADR 103): through the ingress network, which preserves the client's
 * address, or by a connection that the proxy opens inside the task's namespace, which does not.
 */
import type { Backend, PortProtocol, PublishedPort } from '../model.ts';

/** Returns the addresses at which a namespace listens on a port. */
export type FindListeners = (
  netns: string,
  protocol: PortProtocol,
  port: number,
) => readonly string[];

/**
 * - `ingress`: the program accepts flows from the ingress network.
 * - `unknown`: it does not listen yet, or uses NAT of its own. Flows take the ingress network.
 * - `bound_inside`: it listens only on loopback, or on its overlay address.
 * - `no_link`: the ingress network cannot carry this port.
 */
export type HostRoute = 'ingress' | 'unknown' | 'bound_inside' | 'no_link';

export function chooseHostRoute(
  { backends: [task], protocol, targetPort, clientAddress }: PublishedPort,
  findListeners: FindListeners | undefined,
): HostRoute {
  if (task?.ingress === undefined || task.netns === undefined) return 'no_link';
  const { ingress, netns, address } = task;
  if (clientAddress !== 'preserve' || (protocol === 'udp' && !ingress.answersDatagrams))
    return 'no_link';
  const bound = findListeners?.(netns, protocol, targetPort) ?? [];
  if (bound.includes('0.0.0.0') || bound.includes(ingress.address)) return 'ingress';
  // Tested before `::`, because a wildcard beside an IPv4 socket is IPv6-only.
  if (bound.includes(address)) return 'bound_inside';
  return bound.includes('::') ? 'ingress' : 'unknown';
}

export const isInside = (route: HostRoute | undefined) =>
  route === 'bound_inside' || route === 'no_link';

/** A program may bind again, as databases do after their initialization, so these routes are checked for each flow. */
export const isProvisional = (route: HostRoute | undefined) =>
  route === 'bound_inside' || route === 'unknown';

/** Returns the task with the addresses that it has on this route. */
export function routedBackend(task: Backend, route: HostRoute): Backend {
  const { netns: _, ingress, ...rest } = task;
  return isInside(route) ? task : { ...rest, ...ingress };
}
