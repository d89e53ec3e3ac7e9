/** These rules find published ports whose connections fail. */
import { groupBy } from '../../../../base/collections.js';
import { portKeyOf } from '../../../../model/floating-addresses.js';
import { readLabel } from '../../../../model/labels.js';
import type { NonListeningTask } from '../wire/node-report.js';
import type { Facts, ServiceFacts } from './facts.js';
import {
  type Condition,
  earliest,
  linkBetween,
  type Rule,
  type RuleContext,
  type RuleResult,
  sinceAge,
} from './rule.js';
import { listNodes, listWords } from './words.js';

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

/** Says where a task listens instead of its target port, and what mends that. */
function explainNotListening(
  name: string,
  { publishedPort, targetPort }: Port,
  task: NonListeningTask,
) {
  const { listensOn, onLoopback = [] } = task;
  const flag = (target: number) => `${publishedPort}:${target}`;
  const isMisbound = onLoopback.includes(targetPort);
  if (listensOn.length > 0 && !isMisbound)
    return {
      where: `on ${listWords(listensOn)}`,
      remedy: `run 'shoal service update --publish-rm ${flag(targetPort)} --publish-add ${flag(Math.min(...listensOn))} ${name}'`,
      mayBeStarting: false,
    };
  if (onLoopback.length > 0)
    return {
      where: `on ${isMisbound ? 'it' : listWords(onLoopback)} only at the loopback address`,
      remedy: `let the program listen on 0.0.0.0:${targetPort}; 'shoal service update' changes its settings with --args or --env-add`,
      mayBeStarting: !isMisbound,
    };
  return {
    where: 'on no TCP port',
    remedy: `unless the program is still starting, let it listen on 0.0.0.0:${targetPort}; if it serves no TCP, run 'shoal service update --publish-rm ${flag(targetPort)} ${name}'`,
    mayBeStarting: true,
  };
}

/** Tasks that listen on none of their target ports are found before any client tries. */
export const wrongTargetPorts: Rule = (context) => {
  const notListening = groupNonListeningTasks(context);
  return context.services.flatMap((service): RuleResult[] => {
    const { id, name } = service;
    const found = notListening.get(name);
    if (found === undefined) return [];
    const { task } = found.reduce((a, b) => (b.task.since.ageMs > a.task.since.ageMs ? b : a));
    const ports = tcpPortsOf(service);
    const port = ports.find(({ targetPort }) => task.onLoopback?.includes(targetPort)) ?? ports[0];
    if (port === undefined) return [];
    const { where, remedy, mayBeStarting } = explainNotListening(name, port, task);
    return [
      {
        object: { kind: 'port', name: keyOfPort(service, port) },
        severity: mayBeStarting && task.since.ageMs < LISTEN_MS.failure ? 'warning' : 'failure',
        summary: `port ${port.publishedPort} leads to port ${port.targetPort} of ${name}, whose tasks listen ${where}`,
        remedy,
        nodes: found.map(({ node }) => node),
        since: earliest(found.map(({ node, task }) => sinceAge(context, node, task.since))),
        durationMsMin: mayBeStarting ? LISTEN_MS.none : LISTEN_MS.some,
        causes: [`service ${id}`],
        explains: [`service ${id}`],
      },
    ];
  });
};

export const failingPorts: Rule = (context) => {
  const services = new Map(context.services.map((service) => [service.name, service]));
  const notListening = groupNonListeningTasks(context);
  const all = context.nodes.flatMap((node) =>
    (node.report?.failingPorts ?? []).map((port) => ({ node, port })),
  );
  return [...groupBy(all, ({ port }) => port.port).values()].flatMap((group): RuleResult[] => {
    const [{ node, port }] = group;
    const service = services.get(port.service);
    if (service === undefined) return [];
    const nodes = group.map((one) => one.node);
    const sum = (key: 'failures' | 'attempts') => group.reduce((a, one) => a + one.port[key], 0);
    const number = Number.parseInt(port.port.slice(4), 10);
    const published = tcpPortsOf(service).find((one) => keyOfPort(service, one) === port.port);
    const task = notListening.get(service.name)?.[0].task;
    const mismatch = published && task && explainNotListening(service.name, published, task);
    return [
      {
        object: { kind: 'port', name: port.port },
        summary: `connections to ${port.port} of ${service.name} fail on ${listNodes(nodes)}${mismatch ? `: it leads to port ${published.targetPort}, and the tasks listen ${mismatch.where}` : ''}`,
        evidence: [`${sum('failures')} of the last ${sum('attempts')} attempts reached no task`],
        remedy:
          mismatch?.remedy ??
          `run 'shoal trace ${service.name}:${number} --published' on ${node.name}: it shows where a connection ends`,
        nodes,
        since: earliest(group.map((one) => sinceAge(context, one.node, one.port.since))),
        causes: nodes.flatMap(({ id }) => causesOf(context, id, service)),
      },
    ];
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
