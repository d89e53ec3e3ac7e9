/**
 * Decides how a host-mode port reaches its task (ADR 103): through the ingress network, which can preserve the client's
 * address, or by a connection that the proxy opens inside the task's namespace, from a stand-in address.
 */
import type { Backend, PortProtocol, PublishedPort } from '../model.ts';
import { isOnLoopback, standInFor } from './stand-ins.ts';

/** Returns the addresses at which a namespace listens on a port. */
export type FindListeners = (
  netns: string,
  protocol: PortProtocol,
  port: number,
) => readonly string[];

/**
 * - `ingress`: the program accepts flows from the ingress network.
 * - `unknown`: it does not listen yet, listens only on loopback, or uses NAT of its own. Flows take the ingress network.
 * - `bound_inside`: it listens only on its overlay address.
 * - `no_link`: the ingress network cannot carry this port.
 */
export type HostRoute = 'ingress' | 'unknown' | 'bound_inside' | 'no_link';

export function chooseHostRoute(
  { backends: [task], protocol, targetPort }: PublishedPort,
  findListeners: FindListeners | undefined,
): HostRoute {
  if (task?.ingress === undefined || task.netns === undefined) return 'no_link';
  const { ingress, netns, address } = task;
  if (protocol === 'udp' && !ingress.answersDatagrams) return 'no_link';
  const bound = findListeners?.(netns, protocol, targetPort) ?? [];
  if (bound.includes('0.0.0.0') || bound.includes(ingress.address)) return 'ingress';
  // Tested before `::`, because a wildcard beside an IPv4 socket is IPv6-only.
  if (bound.includes(address) && !isOnLoopback(address)) return 'bound_inside';
  return bound.includes('::') ? 'ingress' : 'unknown';
}

export const isInside = (route: HostRoute | undefined) =>
  route === 'bound_inside' || route === 'no_link';

/** A program may bind again, as databases do after their initialization, so these routes are checked for each flow. */
export const isProvisional = (route: HostRoute | undefined) =>
  route === 'bound_inside' || route === 'unknown';

/** Returns the task with the addresses at which this route reaches it for clients that are not on the node's loopback. */
export function routedBackend(task: Backend, route: HostRoute): Backend {
  const { netns, ingress, ...rest } = task;
  if (!isInside(route)) return { ...rest, ...ingress };
  if (netns === undefined) return rest;
  const { source, destination } = standInFor(task.address);
  return { ...rest, netns, address: destination, source };
}
