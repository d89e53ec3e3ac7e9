/** These rules find published ports that no node opens, on whose target no task listens, or that hide their clients. */

import { groupBy } from '../../../base/collections.ts';
import { portKeyOf } from '../../../model/floating-addresses.ts';
import { readLabel } from '../../../model/labels.ts';
import { packPort } from '../../../model/outcomes.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { isAtSite, namePort, type Site } from '../../../model/sites.ts';
import { type Age, LISTED_MAX } from '../wire/node-report.ts';
import type { Facts, ServiceFacts } from './facts.ts';
import { earliest, type Rule, serviceRule, sinceAge } from './rule.ts';
import { createSwarmProblem } from './rule-texts.ts';
import { findStreak, isLasting, joinStreaks } from './streak.ts';

/** A program may open its ports one after the other. One that has opened none may be slow to start. */
const LISTEN_MS = { some: 10_000, none: 30_000, failure: 300_000 };

/** A node lists a new port without addresses until its proxy has opened it. */
const OPEN_MS = 5_000;

/** Linux gives the ports from here on to clients, whose UDP sockets look like those of servers. */
const EPHEMERAL_PORT_MIN = 32_768;

type Port = ServiceFacts['ports'][number];

export const keyOfPort = ({ labels }: ServiceFacts, { protocol, publishedPort }: Port) =>
  portKeyOf(protocol, publishedPort, readLabel('shoal.address', labels));

/** Returns the nodes that may open a site's ports; all of them if there is no site. */
export const listSiteNodes = ({ nodes }: Facts, site: Site | undefined) =>
  site === undefined ? nodes : nodes.filter(({ labels }) => !labels || isAtSite(labels, site));

export const tcpPortsOf = ({ ports }: ServiceFacts) =>
  ports.filter(({ protocol, publishMode }) => protocol === 'tcp' && publishMode === 'ingress');

type Listeners = 'deafTasks' | 'deafRoutes' | 'unboundUdpTasks';

function listTaskNodes({ nodes }: Facts, { tasks }: ServiceFacts) {
  const hosts = new Set<string | undefined>(
    tasks
      .filter(
        ({ status, desiredState }) => status.state === 'running' && desiredState === 'running',
      )
      .map(({ nodeId }) => nodeId),
  );
  return nodes.filter(({ id }) => hosts.has(id));
}

/** Returns whether a running task of the service listens. Those that do not are then standbys, and no fault. */
export function hasListener(facts: Facts, service: ServiceFacts, field: Listeners) {
  return listTaskNodes(facts, service).some(
    ({ report }) => report && !report[field]?.some((task) => task.service === service.name),
  );
}

/** Returns the nodes that should open any of these ports of the service. */
function listOpeners(facts: Facts, service: ServiceFacts, ports: readonly Port[]) {
  if (ports.every(({ publishMode }) => publishMode !== 'ingress'))
    return listTaskNodes(facts, service);
  return listSiteNodes(facts, readLabel('shoal.site', service.labels)).filter(
    ({ state }) => state !== 'down',
  );
}

/**
 * Returns a function that names a service's ports that no node has opened, or whose tasks all listen only on loopback.
 * A node without a report may serve them.
 */
export function findClosedPorts(facts: Facts): (service: ServiceFacts) => string[] {
  const takenAt = groupBy(
    facts.nodes.flatMap((node) =>
      (node.report?.notices ?? []).flatMap(({ code, object }) =>
        code === 'port_taken' && object ? { node, name: object.name } : [],
      ),
    ),
    ({ name }) => name,
  );
  const notListening = groupNonListeningTasks(facts);
  const isOnLoopback = (service: ServiceFacts, port: Port) =>
    tcpPortsOf(service).includes(port) &&
    notListening.get(service.name)?.every(({ task }) => task.onLoopback?.includes(port.targetPort));
  return (service) => {
    if (facts.scope !== 'swarm' || service.desired === 0) return [];
    const isAddressless = findAddressless(facts, service) !== undefined;
    return service.ports.flatMap((port) => {
      const name = namePort(keyOfPort(service, port), service);
      if (isAddressless || isOnLoopback(service, port)) return name;
      if (!takenAt.has(name)) return [];
      const taken = new Set(takenAt.get(name)?.map(({ node }) => node));
      const nodes = listOpeners(facts, service, [port]);
      const isClosed = nodes.every(
        (node) => taken.has(node) || node.report?.addresslessServices?.includes(service.name),
      );
      return nodes.length > 0 && isClosed ? name : [];
    });
  };
}

/**
 * Reports a service whose bind setting matches no address on any node that could open its ports. One node's report
 * proves nothing, because a service may be bound to the addresses of others. A node without a report may have one too.
 */
export function findAddressless(facts: Facts, service: ServiceFacts): DetectedProblem | undefined {
  const [port] = service.ports;
  if (facts.scope !== 'swarm' || port === undefined || service.desired === 0) return undefined;
  const nodes = listOpeners(facts, service, service.ports);
  const isClosed = nodes.every(({ report }) => report?.addresslessServices?.includes(service.name));
  if (nodes.length === 0 || !isClosed) return undefined;
  const key = keyOfPort(service, port);
  const hasLabel = readLabel('shoal.bind', service.labels) !== undefined;
  return {
    ...createSwarmProblem('port_taken/no_address', { service, key, hasLabel }),
    durationMsMin: OPEN_MS,
  };
}

export const addresslessPorts: Rule = (context) =>
  context.services.map((service) => findAddressless(context, service));

/** Groups the reports of the services that have no listening task, by name. */
export function groupNonListeningTasks(facts: Facts, field: Listeners = 'deafTasks') {
  const all = facts.nodes.flatMap((node) =>
    (node.report?.[field] ?? []).map((task) => ({ node, task })),
  );
  const groups = groupBy(all, ({ task }) => task.service);
  for (const service of facts.services)
    if (groups.has(service.name) && hasListener(facts, service, field)) groups.delete(service.name);
  return groups;
}

/** A node dates a missing listener from the task's start, but an update may have changed the port since. */
export function limitToUpdate({ atMs }: Facts, service: ServiceFacts | undefined, age?: Age) {
  const ageMs = Math.max(0, atMs - (service?.stored?.updatedAtMs ?? 0));
  return age && age.ageMs > ageMs ? { ageMs, isFirstSeen: true } : age;
}

/** Tasks that listen on none of their target ports are found before any client tries. */
const wrongTcpPorts: Rule = (context) => {
  const notListening = groupNonListeningTasks(context);
  return context.services.map((service) => {
    const { name } = service;
    const found = notListening.get(name);
    if (found === undefined) return undefined;
    const { task } = found.reduce((a, b) => (b.task.since.ageMs > a.task.since.ageMs ? b : a));
    const ports = tcpPortsOf(service);
    const port = ports.find(({ targetPort }) => task.onLoopback?.includes(targetPort)) ?? ports[0];
    if (port === undefined) return undefined;
    const mayBeStarting =
      task.listensOn.length === 0 && !task.onLoopback?.includes(port.targetPort);
    const since = earliest(found.map(({ node, task }) => sinceAge(context, node, task.since)));
    return {
      ...createSwarmProblem('wrong_target_port', { service, name, port, task }),
      object: { kind: 'port', name: namePort(keyOfPort(service, port), service) },
      severity: mayBeStarting && task.since.ageMs < LISTEN_MS.failure ? 'warning' : 'failure',
      nodes: found.map(({ node }) => node),
      since: limitToUpdate(context, service, since),
      durationMsMin: mayBeStarting ? LISTEN_MS.none : LISTEN_MS.some,
    };
  });
};

function hasUnansweredClients({ nodes }: Facts, { id }: ServiceFacts, { publishedPort }: Port) {
  const packed = packPort('udp', publishedPort);
  const streaks = nodes
    .flatMap(({ report }) => report?.outcomes ?? [])
    .filter(({ way, subject, port }) => way === 'port' && subject === id && port === packed)
    .flatMap(({ slices }) => findStreak(slices) ?? []);
  return streaks.length > 0 && isLasting(joinStreaks(streaks));
}

/**
 * Many services publish a UDP port that they bind only on demand, as for HTTP/3 or media. An unbound port is therefore a
 * failure only if clients keep sending to it, or if it is the service's only port and the tasks have bound another.
 */
const wrongUdpPorts: Rule = (context) => {
  const unbound = groupNonListeningTasks(context, 'unboundUdpTasks');
  return context.services.map((service) => {
    const { name, ports } = service;
    const found = unbound.get(name);
    // A full list may have been truncated.
    if (!found?.every(({ task }) => task.listensOn.length < LISTED_MAX)) return undefined;
    const bound = new Set(found.flatMap(({ task }) => task.listensOn));
    const targets = new Set(ports.flatMap((one) => (one.protocol === 'udp' ? one.targetPort : [])));
    const listensOn = bound
      .values()
      .filter((one) => one < EPHEMERAL_PORT_MIN && !targets.has(one))
      .toArray();
    const isMistyped = ports.length === 1 && listensOn.length > 0;
    const port = ports
      .filter(({ protocol, publishMode }) => protocol === 'udp' && publishMode === 'ingress')
      .filter(({ targetPort }) => !bound.has(targetPort))
      .find((one) => isMistyped || hasUnansweredClients(context, service, one));
    if (port === undefined) return undefined;
    const since = earliest(found.map(({ node, task }) => sinceAge(context, node, task.since)));
    return {
      ...createSwarmProblem('wrong_target_port', {
        service,
        name,
        port,
        task: { ...found[0].task, listensOn },
      }),
      object: { kind: 'port', name: namePort(keyOfPort(service, port), service) },
      nodes: found.map(({ node }) => node),
      since: limitToUpdate(context, service, since),
      durationMsMin: LISTEN_MS.none,
    };
  });
};

export const wrongTargetPorts: Rule = (context) => [
  ...wrongTcpPorts(context),
  ...wrongUdpPorts(context),
];

/** Host-mode ports preserve addresses through the ingress network (ADR 103). Only managers know whether it exists. */
export const hiddenClients = serviceRule(({ name, ports, labels }, { addressUse }) =>
  addressUse?.every(({ isIngress }) => !isIngress) &&
  ports.some(({ publishMode }) => publishMode === 'host') &&
  readLabel('shoal.client-address', labels) === 'preserve'
    ? createSwarmProblem('clients_hidden', { name })
    : undefined,
);
