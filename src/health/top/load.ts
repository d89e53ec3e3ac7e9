/** Takes samples, and turns two of them into the rows of `shoal top`. A figure that no node gave is absent, and not zero. */

import type { AgentClient } from '../../cli/client/agent-client.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { ignoreCliError } from '../../cli/error.ts';
import { askNodes } from '../../model/io/ask-nodes.ts';
import { type NodeUsage, nodeUsage, type Usage } from '../../model/usage.ts';
import type { Overview } from '../problems/index.ts';

export interface TopSample {
  readonly overview: Overview;
  /** The keys are the ids of the nodes that gave their figures. */
  readonly usages: ReadonlyMap<string, NodeUsage>;
}

/** Asks for the overview, and then asks each node that has answered for it what it uses. */
export async function takeSample(client: AgentClient, nodeClient: AgentClient): Promise<TopSample> {
  const overview = await new SwarmApi(client).overview();
  const asked = overview.nodes.filter(({ answer }) => answer === 'full');
  const usages = new Map<string, NodeUsage>();
  await askNodes(asked, async ({ id }) => {
    const path = `/shoal/v1/nodes/${id}/usage` as const;
    const { data } = nodeUsage.safeParse(await nodeClient.call('GET', path).catch(ignoreCliError));
    if (data !== undefined) usages.set(id, data);
  });
  return { overview, usages };
}

/** Names the nodes whose figures are missing. One that is down runs nothing that counts, and a metered one is never asked. */
export const listMissing = ({ overview: { scope, nodes }, usages }: TopSample): string[] =>
  nodes
    .filter(({ id, state }) => state !== 'down' && !usages.has(id))
    .filter(
      ({ state, answer }) => answer !== 'not_asked' || (scope === 'swarm' && state !== 'ready'),
    )
    .map(({ name }) => `${name} gave no figures: see 'shoal status'`);

/** The flows are those of published ports. */
export interface LoadFigures extends Usage {
  readonly flowsPerSecond?: number;
  readonly failuresPerSecond?: number;
  readonly openFlows?: number;
}

export interface LoadRow extends LoadFigures {
  readonly name: string;
}

export type Load = ReturnType<typeof computeLoad>;

const FIGURES = [
  ...['cpuCores', 'memoryBytes', 'rxBytesPerSecond', 'txBytesPerSecond'],
  ...['flowsPerSecond', 'failuresPerSecond', 'openFlows'],
] as readonly (keyof LoadFigures)[];

export function addFigures(parts: readonly LoadFigures[]): LoadFigures {
  const sums: Partial<Record<keyof LoadFigures, number>> = {};
  for (const part of parts)
    for (const key of FIGURES) {
      const value = part[key];
      if (typeof value === 'number') sums[key] = (sums[key] ?? 0) + value;
    }
  return sums;
}

/** @param before Without it the rows have no rates of flows. */
export function computeLoad({ overview, usages }: TopSample, before: Overview | undefined) {
  const ports = ratePorts(overview, before);
  const hostnames = new Map(overview.nodes.map(({ id, name }) => [id, name]));
  const ofService = new Map<string, LoadFigures[]>(overview.services.map(({ name }) => [name, []]));
  const ofNode = new Map<string, LoadFigures[]>(overview.nodes.map(({ id }) => [id, []]));
  for (const port of ports) {
    ofService.get(port.service)?.push(port);
    ofNode.get(port.nodeId)?.push(port);
  }
  const tasks = [...usages].flatMap(([nodeId, usage]) =>
    usage.tasks.map(({ serviceId: _, serviceName, ...task }) => {
      const node = hostnames.get(nodeId) ?? nodeId;
      ofService.get(serviceName)?.push(task);
      // The task of a global service is named after its node's id.
      return { ...task, name: task.name.replace(nodeId, () => node), node };
    }),
  );
  // A worker knows all nodes and services by name, but only its own tasks and ports.
  const services = overview.services.filter(
    ({ name, desired }) => overview.scope === 'swarm' || desired > 0 || ofService.get(name)?.length,
  );
  const nodes = overview.nodes.filter(
    ({ name }) => overview.scope === 'swarm' || name === overview.node,
  );
  return {
    services: services.map(({ name, running, desired }) => ({
      name,
      running,
      desired,
      ...addFigures(ofService.get(name) ?? []),
    })),
    tasks,
    nodes: nodes.map(({ id, name, state, tasks }) => {
      const usage = usages.get(id);
      return {
        name,
        state,
        ...(tasks !== undefined && { tasks }),
        ...(usage && { cpuCount: usage.cpuCount, memoryTotalBytes: usage.memoryTotalBytes }),
        ...addFigures([usage ?? {}, ...(ofNode.get(id) ?? [])]),
      };
    }),
    /** The services that have had requests through the HTTP proxy of late. */
    requests: overview.services.flatMap(({ name, requests }) =>
      requests ? { name, ...requests } : [],
    ),
    /** These nodes are up, but their processor, memory and traffic are missing. */
    unmeasured: nodes.flatMap(({ id, name, state }) =>
      state === 'down' || usages.has(id) ? [] : name,
    ),
  };
}

/** Compares each node's own counters, so that a node that is missing from one sample causes no jump. */
function ratePorts(overview: Overview, before: Overview | undefined) {
  const earlier = new Map(
    before?.nodes.flatMap(({ id, ports, countedAtMs: atMs = before.atMs }) =>
      ports.map((port) => [`${id} ${port.port} ${port.service}`, { ...port, atMs }] as const),
    ),
  );
  return overview.nodes.flatMap(({ id, ports, countedAtMs = overview.atMs }) =>
    ports.map(({ port, service, flows, failures, openFlows }) => {
      const old = earlier.get(`${id} ${port} ${service}`);
      const seconds = (countedAtMs - (old?.atMs ?? countedAtMs)) / 1000;
      // The counters begin again when a port is opened again.
      const hasRates = old && seconds > 0 && flows >= old.flows && failures >= old.failures;
      return {
        nodeId: id,
        service,
        openFlows,
        ...(hasRates && {
          flowsPerSecond: (flows - old.flows) / seconds,
          failuresPerSecond: (failures - old.failures) / seconds,
        }),
      };
    }),
  );
}
