/** These rules find published ports whose connections fail. */
import { groupBy } from '../../base/collections.js';
import type { ServiceFacts } from './facts.js';
import {
  type Condition,
  earliest,
  linkBetween,
  type Rule,
  type Scene,
  type Symptom,
  sinceAge,
} from './rule.js';
import { listNodes, listWords } from './words.js';

/** A program may open its ports one after the other. */
const LISTEN_MS = 10_000;

function deafTasksByService({ nodes }: Scene) {
  const all = nodes.flatMap((node) =>
    (node.report?.deafTasks ?? []).map((task) => ({ node, task })),
  );
  return groupBy(all, ({ task }) => task.service);
}

/** Tasks that listen, but on none of their target ports, are found before any client tries. */
export const wrongTargetPorts: Rule = (scene) => {
  const deaf = deafTasksByService(scene);
  return scene.services.flatMap(({ id, name, ports }): Symptom[] => {
    const found = deaf.get(name)?.filter(({ task }) => task.listensOn.length > 0) ?? [];
    const port = ports.find((one) => one.protocol === 'tcp' && one.publishMode === 'ingress');
    const [first] = found;
    if (first === undefined || port === undefined) return [];
    const { listensOn } = first.task;
    const { publishedPort, targetPort } = port;
    const flag = (target: number) => `${publishedPort}:${target}`;
    return [
      {
        object: { kind: 'port', name: `tcp/${publishedPort}` },
        summary: `port ${publishedPort} leads to port ${targetPort} of ${name}, whose tasks listen on ${listWords(listensOn)}`,
        remedy: `run 'shoal service update --publish-rm ${flag(targetPort)} --publish-add ${flag(Math.min(...listensOn))} ${name}'`,
        nodes: found.map(({ node }) => node),
        since: earliest(found.map(({ node, task }) => sinceAge(scene, node, task.since))),
        patienceMs: LISTEN_MS,
        causes: [`service ${id}`],
        explains: [`service ${id}`],
      },
    ];
  });
};

export const failingPorts: Rule = (scene) => {
  const services = new Map(scene.services.map((service) => [service.name, service]));
  const deaf = deafTasksByService(scene);
  const all = scene.nodes.flatMap((node) =>
    (node.report?.failingPorts ?? []).map((port) => ({ node, port })),
  );
  return [...groupBy(all, ({ port }) => port.port).values()].flatMap((group): Symptom[] => {
    const [{ node, port }] = group;
    const service = services.get(port.service);
    if (service === undefined) return [];
    const nodes = group.map((one) => one.node);
    const sum = (key: 'failures' | 'attempts') => group.reduce((a, one) => a + one.port[key], 0);
    const number = Number.parseInt(port.port.slice(4), 10);
    const target = service.ports.find(({ publishedPort }) => publishedPort === number)?.targetPort;
    const isDeaf = deaf.has(service.name);
    return [
      {
        object: { kind: 'port', name: port.port },
        summary: `connections to ${port.port} of ${service.name} fail on ${listNodes(nodes)}${isDeaf ? `: its tasks do not listen on port ${target}` : ''}`,
        evidence: [`${sum('failures')} of the last ${sum('attempts')} attempts reached no task`],
        remedy: isDeaf
          ? `let the program listen on 0.0.0.0:${target}, not on loopback; read 'shoal service logs --tail 20 ${service.name}'`
          : `run 'shoal trace ${service.name}:${number} --published' on ${node.name}: it shows where a connection ends`,
        nodes,
        since: earliest(group.map((one) => sinceAge(scene, one.node, one.port.since))),
        causes: nodes.flatMap(({ id }) => causesOf(scene, id, service)),
      },
    ];
  });
};

function causesOf({ nodeById }: Scene, nodeId: string, { id, tasks }: ServiceFacts): Condition[] {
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
