import { canSharePort } from '../../model/floating-addresses.ts';
import { IMPORT_PENDING_LABEL } from '../../model/import-pin.ts';
import { readLabel } from '../../model/labels.ts';
import {
  NAMESPACE_LABEL,
  PREDEFINED_NETWORKS,
  type ServiceSpec,
} from '../../model/service-model.ts';
import { areDisjointSites, type Site } from '../../model/sites.ts';
import { collectWarnings, type Warning } from '../../model/warnings.ts';
import type { NetworkJson, ServiceJson } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import type { Stack, StackNetwork, StackService } from '../compose/convert.ts';
import { about, specError } from '../error.ts';
import { withBlobIds } from './blobs.ts';
import { checkClusterOrder } from './clusters.ts';
import {
  checkDeclaredRoutes,
  declaredRoutesOf,
  planRoutes,
  type RouteUpdate,
} from './network-routes.ts';
import { DeployOrder } from './order.ts';
import type { DeployStep, PlannedService, PlannedServices } from './step.ts';
import { checkUnapplied } from './unapplied.ts';
import { planVipClaims } from './vips.ts';

interface Plan extends PlannedServices {
  readonly newNetworks: readonly StackNetwork[];
  readonly routeUpdates: readonly RouteUpdate[];
  /** Maps the names of the stack's other networks to their ids. */
  readonly networkIds: ReadonlyMap<string, string>;
  readonly pruned: readonly ServiceJson[];
  /** About changes that the deployment cannot apply. */
  readonly warnings: readonly Warning[];
}

/**
 * Checks the networks and services of a stack against the swarm, without changing anything.
 *
 * @throws CliError CLI_SPEC for what the managers would refuse.
 */
export async function planStack(
  api: SwarmApi,
  stack: Stack,
  prune: boolean,
  steps: readonly DeployStep[],
): Promise<Plan> {
  if (prune && stack.services.length === 0 && stack.untouched === undefined)
    throw specError(
      'services',
      `none is defined or enabled, so pruning would remove every service: if you intend that, use 'shoal stack rm ${stack.name}'`,
    );
  const all = await api.allServices();
  for (const step of steps) step.admit?.(stack, all);
  const byName = new Map(all.map((one) => [one.Spec.Name, one]));
  const wanted = new Set(stack.services.map(({ name }) => name));
  const untouched = new Set(stack.untouched);
  const isWanted = ({ Spec }: ServiceJson) => wanted.has(Spec.Name);
  const isOwn = ({ Spec }: ServiceJson) => Spec.Labels?.[NAMESPACE_LABEL] === stack.name;
  const isPruned = (one: ServiceJson) =>
    prune && isOwn(one) && !isWanted(one) && !untouched.has(one.Spec.Name);
  checkCutOver(all.filter(isWanted));
  const updatedPorts = new PortTable(all.filter(isWanted).flatMap(portsInUse));
  const isReplaced = (one: ServiceJson) => steps.some((step) => step.replaces?.(stack, one));
  const others = all.filter((one) => !isWanted(one) && !isPruned(one) && !isReplaced(one));
  const finalPorts = new PortTable(others.flatMap(portsInUse));
  const claims = steps.flatMap(
    (step) => step.planClaims?.(others, all.filter(isWanted), stack.services) ?? [],
  );
  claims.push(planVipClaims([...others, ...all.filter(isWanted)], stack.services));
  const services: Plan['services'][number][] = [];
  for (const service of stack.services) {
    const { name, where, spec, dependsOn } = service;
    const present = byName.get(name);
    const parsed = await about(where, checkSpec(service, present, stack.isRelease));
    const { endpoint, labels } = parsed;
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
      portUse(name, labels, port.publishedPort, port.protocol, port.publishMode),
    );
    const [taken] = finalPorts.conflicts(ports);
    if (taken !== undefined)
      throw specError(
        `${where}.ports`,
        `port ${taken.port} is published by service ${taken.service}: use another port`,
      );
    finalPorts.add(ports);
    const after = [...dependsOn, ...updatedPorts.conflicts(ports)].map((one) => one.service);
    after.push(...claims.flatMap((claim) => claim(service)));
    services.push({ ...service, present, parsed, after });
  }
  checkOrder(services);
  checkClusterOrder(services);
  checkDeclaredRoutes(stack, services);
  const networks = await api.networks(stack.name);
  const unapplied = checkUnapplied(stack, networks);
  const routes = planRoutes(stack, networks);
  return {
    ...(await planNetworks(api, stack, networks)),
    routeUpdates: routes.updates,
    pruned: all.filter(isPruned),
    services,
    others,
    warnings: collectWarnings({ nothing_to_change: [...unapplied, ...routes.warnings] }),
  };
}

/** An update would start such a service beside Docker's, and erase what its cutover needs. */
function checkCutOver(updated: readonly ServiceJson[]): void {
  const waiting = updated
    .filter(({ Spec }) => Spec.Labels?.[IMPORT_PENDING_LABEL] !== undefined)
    .map(({ Spec }) => Spec.Name);
  if (waiting.length === 0) return;
  // A cutover by name would skip the check for missing data, so the remedy has no names.
  throw specError(
    'nothing was deployed',
    `the cutover from Docker is pending for ${waiting.join(', ')}: run 'shoal import --cutover' first, or deploy in Docker and repeat 'shoal import'`,
  );
}

const modeOf = (mode: unknown) => Object.keys(mode ?? {})[0];

/** Applies the managers' own rules. They are loaded here, so that other commands start faster. */
async function checkSpec(
  { spec: json }: StackService,
  present: ServiceJson | undefined,
  isRelease = false,
): Promise<ServiceSpec> {
  const api = await import('../../api/index.ts');
  const store = await import('../../control/store/index.ts');
  // New secrets and configs have no id yet.
  const spec = api.readServiceSpec(
    await withBlobIds(json, async (_kind, name) => ({ id: name, name })),
  );
  api.checkServiceSpec(spec, present && api.readServiceSpec(present.Spec), isRelease ? [spec] : []);
  store.checkStoredSpec(spec);
  return spec;
}

async function checkNetwork({ body }: StackNetwork): Promise<void> {
  const api = await import('../../api/index.ts');
  const store = await import('../../control/store/index.ts');
  store.checkNetworkSpec(api.readNetworkSpec(body));
}

interface PortUse {
  readonly service: string;
  /** Such as `80/tcp`. */
  readonly port: string;
  readonly isIngress: boolean;
  readonly addresses: readonly string[] | undefined;
  readonly site: Site | undefined;
}

function portUse(
  service: string,
  labels: ServiceSpec['labels'],
  number: number | undefined,
  protocol: string,
  mode: string | undefined,
): readonly PortUse[] {
  const addresses = readLabel('shoal.address', labels);
  const site = readLabel('shoal.site', labels);
  return number
    ? [{ service, port: `${number}/${protocol}`, isIngress: mode !== 'host', addresses, site }]
    : [];
}

function portsInUse({ Spec, Endpoint }: ServiceJson): readonly PortUse[] {
  return (Endpoint?.Ports ?? []).flatMap((port) =>
    portUse(Spec.Name, Spec.Labels ?? {}, port.PublishedPort, port.Protocol, port.PublishMode),
  );
}

/** The services that publish each port. */
class PortTable {
  readonly #ingress = new Map<string, PortUse[]>();
  readonly #host = new Map<string, PortUse[]>();

  constructor(uses: readonly PortUse[]) {
    this.add(uses);
  }

  add(uses: readonly PortUse[]): void {
    for (const use of uses)
      (use.isIngress ? this.#ingress : this.#host)
        .getOrInsertComputed(use.port, () => [])
        .push(use);
  }

  /** Ports in host mode do not conflict with each other: the scheduler puts them on different nodes. */
  conflicts(wanted: readonly PortUse[]): readonly PortUse[] {
    return wanted.flatMap(({ service, port, isIngress, addresses, site }) => {
      const tables = isIngress ? [this.#ingress, this.#host] : [this.#ingress];
      const uses = tables.flatMap((table) => table.get(port) ?? []);
      return uses.filter(
        (use) =>
          use.service !== service &&
          !canSharePort(addresses, use.addresses) &&
          !areDisjointSites(site, use.site),
      );
    });
  }
}

/** `depends_on` alone has no cycles, so a cycle involves a port. */
function checkOrder(services: readonly PlannedService[]): void {
  const order = new DeployOrder(services);
  for (const service of order.unblocked) order.finish(service);
  const [blocked] = order.blocked;
  if (blocked !== undefined)
    throw specError(
      `${blocked.where}.ports`,
      'services cannot swap published ports or host names in one deployment: deploy once without them; to swap VIPs, move one service to a free address first',
    );
}

async function planNetworks(
  api: SwarmApi,
  stack: Stack,
  ofStack: readonly NetworkJson[],
): Promise<Pick<Plan, 'newNetworks' | 'networkIds'>> {
  const networkIds = new Map(ofStack.map(({ Name, Id }) => [Name, Id]));
  const missing = new Map<string, StackNetwork>();
  for (const network of stack.networks) {
    const { name, where, external } = network;
    if (networkIds.has(name) || (external && PREDEFINED_NETWORKS.has(name))) continue;
    const present = await api.network(name);
    if (!external) {
      if (present?.Name === name)
        throw specError(where, `network ${name} exists outside this stack: set external: true`);
      await about(where, checkNetwork(network));
      missing.set(name, network);
    } else if (present === undefined)
      throw specError(where, `external network ${name} does not exist: create it first`);
    else if (present.Scope !== 'swarm')
      throw specError(where, `network ${name} has scope local: create a network with scope swarm`);
    else networkIds.set(name, present.Id);
  }
  // Networks with routes come first, so that the automatic subnets of the others avoid their prefixes.
  const rank = (network: StackNetwork) => (declaredRoutesOf(network) === undefined ? 1 : 0);
  return { newNetworks: [...missing.values()].sort((a, b) => rank(a) - rank(b)), networkIds };
}
