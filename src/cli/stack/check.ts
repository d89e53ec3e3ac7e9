import {
  NAMESPACE_LABEL,
  PREDEFINED_NETWORKS,
  type ServiceSpec,
} from '../../base/service-model.js';
import type { Stack, StackNetwork, StackService } from '../compose/convert.js';
import { about, specError } from '../error.js';
import type { ServiceJson, SwarmApi } from '../swarm-api.js';
import { withBlobIds } from './blobs.js';

export interface PlannedService extends StackService {
  readonly present: ServiceJson | undefined;
  /** Services to deploy first: dependencies, and those that release a port which this one publishes. */
  readonly after: readonly string[];
}

interface Plan {
  readonly newNetworks: readonly StackNetwork[];
  readonly pruned: readonly ServiceJson[];
  readonly services: readonly PlannedService[];
}

/**
 * Checks the networks and services of a stack against the swarm, without changing anything.
 *
 * @throws CliError CLI_SPEC for what the managers would refuse.
 */
export async function planStack(api: SwarmApi, stack: Stack, prune: boolean): Promise<Plan> {
  if (prune && stack.services.length === 0)
    throw specError(
      'services',
      `none is defined or enabled: to remove all, use 'shoal stack rm ${stack.name}'`,
    );
  const all = await api.allServices();
  const isWanted = ({ Spec }: ServiceJson) => stack.services.some(({ name }) => name === Spec.Name);
  const isOwn = ({ Spec }: ServiceJson) => Spec.Labels?.[NAMESPACE_LABEL] === stack.name;
  const pruned = all.filter((one) => prune && isOwn(one) && !isWanted(one));
  const updatedPorts = all.filter(isWanted).flatMap(portsInUse);
  let finalPorts = all.filter((one) => !isWanted(one) && !pruned.includes(one)).flatMap(portsInUse);
  const services: PlannedService[] = [];
  for (const service of stack.services) {
    const { name, where, spec, dependsOn } = service;
    const { endpoint } = await about(where, checkSpec(service));
    const present = all.find(({ Spec }) => Spec.Name === name);
    if (present !== undefined && !isOwn(present))
      throw specError(
        where,
        `service ${name} exists outside this stack: remove it, or use another name`,
      );
    if (present !== undefined && modeOf(present.Spec.Mode) !== modeOf(spec['Mode']))
      throw specError(
        `${where}.deploy.mode`,
        `the mode cannot be changed: run 'shoal service rm ${name}' first`,
      );
    const ports = (endpoint?.ports ?? []).flatMap((port) =>
      portUse(name, port.publishedPort, port.protocol, port.publishMode),
    );
    const [taken] = conflicts(ports, finalPorts);
    if (taken !== undefined)
      throw specError(
        `${where}.ports`,
        `port ${taken.port} is published by service ${taken.service}: use another port`,
      );
    finalPorts = finalPorts.concat(ports);
    const after = [...dependsOn, ...conflicts(ports, updatedPorts)].map((one) => one.service);
    services.push({ ...service, present, after });
  }
  checkOrder(services);
  return { newNetworks: await planNetworks(api, stack), pruned, services };
}

const modeOf = (mode: unknown) => Object.keys(mode ?? {})[0];

/** Applies the managers' own rules. They are loaded here, so that other commands start faster. */
async function checkSpec({ spec: json }: StackService): Promise<ServiceSpec> {
  const api = await import('../../api/index.js');
  const store = await import('../../control/store/index.js');
  // New secrets and configs have no id yet.
  const spec = api.readServiceSpec(
    await withBlobIds(json, async (_kind, name) => ({ id: name, name })),
  );
  api.checkServiceSpec(spec);
  store.checkServiceSpec(spec);
  return spec;
}

interface PortUse {
  readonly service: string;
  /** Such as `80/tcp`. */
  readonly port: string;
  readonly isIngress: boolean;
}

function portUse(
  service: string,
  number: number | undefined,
  protocol: string,
  mode: string | undefined,
): readonly PortUse[] {
  return number ? [{ service, port: `${number}/${protocol}`, isIngress: mode !== 'host' }] : [];
}

function portsInUse({ Spec, Endpoint }: ServiceJson): readonly PortUse[] {
  return (Endpoint?.Ports ?? []).flatMap((port) =>
    portUse(Spec.Name, port.PublishedPort, port.Protocol, port.PublishMode),
  );
}

/** Services can share a port only in host mode. */
function conflicts(wanted: readonly PortUse[], used: readonly PortUse[]): readonly PortUse[] {
  const byPort = new Map(wanted.map((one) => [one.port, one]));
  return used.filter(({ service, port, isIngress }) => {
    const own = byPort.get(port);
    return own !== undefined && own.service !== service && (own.isIngress || isIngress);
  });
}

/** The services that need not wait for another one of `pending` to be deployed. */
export function unblocked<Service extends PlannedService>(
  pending: readonly Service[],
): readonly Service[] {
  const names = new Set(pending.map(({ name }) => name));
  return pending.filter(({ after }) => !after.some((name) => names.has(name)));
}

/** `depends_on` alone has no cycles, so a cycle involves a port. */
function checkOrder(services: readonly PlannedService[]): void {
  let pending = services;
  while (pending[0] !== undefined) {
    const next = unblocked(pending);
    if (next.length === 0)
      throw specError(
        `${pending[0].where}.ports`,
        'services exchange published ports: deploy once without these ports',
      );
    pending = pending.filter((one) => !next.includes(one));
  }
}

async function planNetworks(api: SwarmApi, stack: Stack): Promise<readonly StackNetwork[]> {
  const own = new Set((await api.networks(stack.name)).map(({ Name }) => Name));
  const missing = new Map<string, StackNetwork>();
  for (const network of stack.networks) {
    const { name, where, external } = network;
    if (own.has(name) || (external && PREDEFINED_NETWORKS.has(name))) continue;
    const present = await api.network(name);
    if (!external) {
      if (present?.Name === name)
        throw specError(where, `network ${name} exists outside this stack: set external: true`);
      missing.set(name, network);
    } else if (present === undefined)
      throw specError(where, `external network ${name} does not exist: create it first`);
    else if (present.Scope !== 'swarm')
      throw specError(where, `network ${name} has scope local: create a network with scope swarm`);
  }
  return [...missing.values()];
}
