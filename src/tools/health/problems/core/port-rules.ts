/** These rules find published ports whose connections fail. */
import { groupBy } from '../../../../base/collections.js';
import { portKeyOf } from '../../../../model/floating-addresses.js';
import { readLabel } from '../../../../model/labels.js';
import type { Condition } from '../../../../model/problem-codes.js';
import type { Facts, ServiceFacts } from './facts.js';
import {
  earliest,
  linkBetween,
  type Rule,
  type RuleContext,
  type Rules,
  sinceAge,
} from './rule.js';
import { createSwarmProblem } from './rule-texts.js';

/** A program may open its ports one after the other. One that has opened none may be slow to start. */
const LISTEN_MS = { some: 10_000, none: 30_000, failure: 300_000 };

type Port = ServiceFacts['ports'][number];

export const keyOfPort = ({ labels }: ServiceFacts, { protocol, publishedPort }: Port) =>
  portKeyOf(protocol, publishedPort, readLabel('shoal.address', labels));

export const tcpPortsOf = ({ ports }: ServiceFacts) =>
  ports.filter(({ protocol, publishMode }) => protocol === 'tcp' && publishMode === 'ingress');

export function groupNonListeningTasks({ nodes }: Facts) {
  const all = nodes.flatMap((node) =>
    (node.report?.deafTasks ?? []).map((task) => ({ node, task })),
  );
  return groupBy(all, ({ task }) => task.service);
}

/** Tasks that listen on none of their target ports are found before any client tries. */
const wrongTargetPorts: Rule = (context) => {
  const notListening = groupNonListeningTasks(context);
  return context.services.map((service) => {
    const { id, name } = service;
    const found = notListening.get(name);
    if (found === undefined) return undefined;
    const { task } = found.reduce((a, b) => (b.task.since.ageMs > a.task.since.ageMs ? b : a));
    const ports = tcpPortsOf(service);
    const port = ports.find(({ targetPort }) => task.onLoopback?.includes(targetPort)) ?? ports[0];
    if (port === undefined) return undefined;
    const mayBeStarting =
      task.listensOn.length === 0 && !task.onLoopback?.includes(port.targetPort);
    return {
      ...createSwarmProblem('wrong_target_port', { name, port, task }),
      object: { kind: 'port', name: keyOfPort(service, port) },
      severity: mayBeStarting && task.since.ageMs < LISTEN_MS.failure ? 'warning' : 'failure',
      nodes: found.map(({ node }) => node),
      since: earliest(found.map(({ node, task }) => sinceAge(context, node, task.since))),
      durationMsMin: mayBeStarting ? LISTEN_MS.none : LISTEN_MS.some,
      causes: [`service ${id}`],
      explains: [`service ${id}`],
    };
  });
};

const failingPorts: Rule = (context) => {
  const services = new Map(context.services.map((service) => [service.name, service]));
  const notListening = groupNonListeningTasks(context);
  const all = context.nodes.flatMap((node) =>
    (node.report?.failingPorts ?? []).map((port) => ({ node, port })),
  );
  return [...groupBy(all, ({ port }) => port.port).values()].map((group) => {
    const [{ port }] = group;
    const service = services.get(port.service);
    if (service === undefined) return undefined;
    const nodes = group.map((one) => one.node);
    const published = tcpPortsOf(service).find((one) => keyOfPort(service, one) === port.port);
    const task = notListening.get(service.name)?.[0].task;
    const mismatch = published && task && { name: service.name, port: published, task };
    return {
      ...createSwarmProblem('port_failing', { reports: group, mismatch }),
      nodes,
      since: earliest(group.map((one) => sinceAge(context, one.node, one.port.since))),
      causes: nodes.flatMap(({ id }) => causesOf(context, id, service)),
    };
  });
};

function causesOf(
  { nodeById }: RuleContext,
  nodeId: string,
  { id, tasks }: ServiceFacts,
): Condition[] {
  const hosts = new Set(
    tasks.flatMap(({ status, nodeId }) => (status.state === 'running' && nodeId) || []),
  );
  // Connections do not need the agent of a task's node, as long as its data process forwards.
  const isServed = (host: string) => {
    const node = nodeById.get(host);
    return node?.isForwarding === true && node.report === undefined;
  };
  return [
    `service ${id}`,
    `firewall ${nodeId}`,
    `node ${nodeId}`,
    ...[...hosts].flatMap((host): Condition[] => [
      ...(isServed(host) ? [] : [`node ${host}` as const]),
      linkBetween(nodeId, host),
    ]),
  ];
}

export const PORT_RULES: Rules = {
  wrong_target_port: wrongTargetPorts,
  port_failing: failingPorts,
};
