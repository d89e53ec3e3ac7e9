/** These rules find published ports on whose target no task listens. */
import { groupBy } from '../../../../base/collections.js';
import { portKeyOf } from '../../../../model/floating-addresses.js';
import { readLabel } from '../../../../model/labels.js';
import type { Age } from '../wire/node-report.js';
import type { Facts, ServiceFacts } from './facts.js';
import { earliest, type Rule, sinceAge } from './rule.js';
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

/** A node dates a missing listener from the task's start, but an update may have changed the port since. */
export function limitToUpdate({ atMs }: Facts, service: ServiceFacts | undefined, age?: Age) {
  const ageMs = Math.max(0, atMs - (service?.stored?.updatedAtMs ?? 0));
  return age && age.ageMs > ageMs ? { ageMs, isFirstSeen: true } : age;
}

/** Tasks that listen on none of their target ports are found before any client tries. */
export const wrongTargetPorts: Rule = (context) => {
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
    const since = earliest(found.map(({ node, task }) => sinceAge(context, node, task.since)));
    return {
      ...createSwarmProblem('wrong_target_port', { name, port, task }),
      object: { kind: 'port', name: keyOfPort(service, port) },
      severity: mayBeStarting && task.since.ageMs < LISTEN_MS.failure ? 'warning' : 'failure',
      nodes: found.map(({ node }) => node),
      since: limitToUpdate(context, service, since),
      durationMsMin: mayBeStarting ? LISTEN_MS.none : LISTEN_MS.some,
      causes: [`service ${id}`],
      explains: [`service ${id}`],
    };
  });
};
