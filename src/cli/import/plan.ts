import { createHash } from 'node:crypto';
import ipaddr from 'ipaddr.js';
import { PREDEFINED_NETWORKS } from '../../base/service-model.js';
import {
  type Blob,
  type Inventory,
  type Network,
  networksOf,
  type Service,
  type Spec,
  type SwarmNode,
} from './inventory.js';
import { constraintsOf, isMoved, pendingOf, staged, withConstraints } from './staging.js';

/** Assigned by Docker; this swarm assigns its own. */
const VNI_OPTION = 'com.docker.network.driver.overlay.vxlanid_list';

export interface Step {
  readonly kind: 'node' | 'network' | 'config' | 'secret' | 'service';
  readonly name: string;
  /** `blocked`: nothing is imported until the operator has done what the note says. */
  readonly action: 'create' | 'update' | 'keep' | 'skip' | 'blocked';
  readonly notes: readonly string[];
  /** Request of `create` and `update`. Services still refer to secrets and configs by Docker's ids. */
  readonly request?: { readonly path: string; readonly body: object };
  /** The service may start here without the data of its mounts. */
  readonly mayLackData?: boolean;
}

export interface PlanInput {
  readonly source: Inventory;
  readonly target: Inventory;
  /** Base64 values by name. */
  readonly secrets: ReadonlyMap<string, string>;
  /** Further services that must not run in both swarms at once. */
  readonly exclusive: readonly string[];
}

type Decision = Omit<Step, 'kind' | 'name'>;

/** Decides what to create, in an order that satisfies references. Objects that exist here are kept. */
export function planImport(input: PlanInput): Step[] {
  const { source } = input;
  // An agent also lists the networks of its engine, which may be a node of Docker's swarm.
  const own = input.target.networks.filter(
    ({ Id }) => !source.networks.some((one) => one.Id === Id),
  );
  const target = { ...input.target, networks: own };
  const step = (kind: Step['kind'], name: string, decision: Decision) => ({
    kind,
    name,
    ...decision,
  });
  const networks = source.networks
    .filter(({ Ingress, Name }) => !Ingress && !PREDEFINED_NETWORKS.has(Name))
    // An automatically chosen subnet must not take one that a later network keeps.
    .toSorted((a, b) => Number(overlaps(a, target)) - Number(overlaps(b, target)));
  return [
    ...source.nodes.map((one) =>
      step('node', one.Description.Hostname ?? one.ID, planNode(one, input)),
    ),
    ...networks.map((one) => step('network', one.Name, planNetwork(one, target))),
    ...source.configs.map((one) => step('config', one.Spec.Name, planConfig(one, target))),
    ...source.secrets.map((one) => step('secret', one.Spec.Name, planSecret(one, input))),
    ...source.services.map((one) => step('service', one.Spec.Name, planService(one, input))),
  ];
}

const decide = (action: Step['action'], ...notes: string[]): Decision => ({ action, notes });
const EXISTS = decide('keep', 'exists here');

function create(collection: string, body: object, notes: string[] = []): Decision {
  return { action: 'create', notes, request: { path: `/${collection}/create`, body } };
}

function update(
  collection: string,
  { ID, Version }: SwarmNode | Service,
  body: object,
  notes: string[],
): Decision {
  return {
    action: 'update',
    notes,
    request: { path: `/${collection}/${ID}/update?version=${Version.Index}`, body },
  };
}

/** The only node with this host name. A host that joined again has left an entry that is down. */
function nodeNamed({ nodes }: Inventory, hostname: string | undefined): SwarmNode | undefined {
  const named = nodes.filter(({ Description }) => Description.Hostname === hostname);
  const candidates =
    named.length > 1 ? named.filter(({ Status }) => Status.State === 'ready') : named;
  return candidates.length === 1 ? candidates[0] : undefined;
}

/** The node here that corresponds to one of Docker's. */
function counterpart(id: string | undefined, { source, target }: PlanInput): SwarmNode | undefined {
  const hostname = source.nodes.find(({ ID }) => ID === id)?.Description.Hostname;
  return nodeNamed(source, hostname)?.ID === id ? nodeNamed(target, hostname) : undefined;
}

function planNode({ ID, Spec }: SwarmNode, input: PlanInput): Decision {
  const here = counterpart(ID, input);
  if (here === undefined) return decide('skip', 'no single node of this name in both swarms');
  const Labels = { ...Spec.Labels, ...here.Spec.Labels };
  const added = Object.keys(Labels).filter((key) => here.Spec.Labels?.[key] === undefined);
  const differing = Object.keys(Spec.Labels ?? {}).filter(
    (key) => Labels[key] !== Spec.Labels?.[key],
  );
  const notes = [
    ...added.map((key) => `${key}=${Labels[key]}`),
    ...differing.map((key) => `keeps its own value of ${key}`),
  ];
  if (Spec.Availability !== here.Spec.Availability)
    notes.push(`${Spec.Availability} in Docker, stays ${here.Spec.Availability} here`);
  return added.length > 0
    ? update('nodes', here, { ...here.Spec, Labels }, notes)
    : decide('keep', ...notes);
}

const subnetsOf = ({ IPAM }: Network) => (IPAM?.Config ?? []).map(({ Subnet }) => Subnet);

function overlaps(network: Network, target: Inventory): boolean {
  const blocks = (one: Network) => subnetsOf(one).map((text) => ipaddr.parseCIDR(text));
  return target.networks
    .flatMap(blocks)
    .some(([a, aBits]) =>
      blocks(network).some(
        ([b, bBits]) => a.kind() === b.kind() && a.match(b, Math.min(aBits, bBits)),
      ),
    );
}

function planNetwork(network: Network, target: Inventory): Decision {
  if (network.Driver !== 'overlay')
    return decide('skip', `driver ${network.Driver} is not supported`);
  if (target.networks.some(({ Name }) => Name === network.Name)) return EXISTS;
  const { [VNI_OPTION]: _, ...Options } = network.Options ?? {};
  const subnets = subnetsOf(network).join(', ');
  if (!overlaps(network, target)) return create('networks', { ...network, Options }, [subnets]);
  return create('networks', { ...network, Options, IPAM: {} }, [
    `${subnets} is in use here: gets another subnet`,
  ]);
}

function planConfig({ Spec }: Blob, target: Inventory): Decision {
  const here = target.configs.find((one) => one.Spec.Name === Spec.Name);
  if (here === undefined) return create('configs', Spec);
  return here.Spec.Data === Spec.Data
    ? EXISTS
    : decide('blocked', 'exists here with other content: remove it');
}

function planSecret({ Spec }: Blob, { source, target, secrets }: PlanInput): Decision {
  if (target.secrets.some((one) => one.Spec.Name === Spec.Name)) return EXISTS;
  const Data = secrets.get(Spec.Name);
  if (Data !== undefined) return create('secrets', { ...Spec, Driver: undefined, Data });
  const isUsed = source.services
    .filter((one) => whyNotImported(one.Spec, source) === undefined)
    .flatMap((one) => one.Spec.TaskTemplate.ContainerSpec.Secrets ?? [])
    .some(({ SecretName }) => SecretName === Spec.Name);
  if (!isUsed) return decide('skip', 'unused, and no file has its value');
  return decide(
    'blocked',
    `Docker does not reveal its value: write it to DIR/${Spec.Name} and give --secrets DIR`,
  );
}

function whyNotImported(spec: Spec, source: Inventory): string | undefined {
  const { Mode, TaskTemplate } = spec;
  if ((TaskTemplate.Runtime || 'container') !== 'container')
    return `runtime ${TaskTemplate.Runtime} is not supported`;
  if ('ReplicatedJob' in Mode || 'GlobalJob' in Mode)
    return 'a job: creating it would run it again';
  const foreign = source.networks
    .filter(({ Id }) => networksOf(spec).some(({ Target }) => Target === Id))
    .find(({ Driver, Name }) => Driver !== 'overlay' && !PREDEFINED_NETWORKS.has(Name));
  return foreign && `needs the ${foreign.Driver} network ${foreign.Name}`;
}

function planService(service: Service, input: PlanInput): Decision {
  const { Name, Mode: mode, TaskTemplate } = service.Spec;
  const reason = whyNotImported(service.Spec, input.source);
  if (reason !== undefined) return decide('skip', reason);
  const here = input.target.services.find(({ Spec }) => Spec.Name === Name);
  const before = here && pendingOf(here.Spec);
  if (here !== undefined && before === undefined) return EXISTS;
  if (isMoved(service.Spec))
    return here
      ? decide('keep', 'cutover was interrupted')
      : decide('skip', "already moved: undo that with 'docker service rollback'");
  if (hasFinished(service, input.source))
    return decide('skip', 'has run to completion: creating it would run it again');

  const { spec, notes, hasData, mayLackData } = placeNearData(
    service,
    translate(service.Spec, input),
    input,
  );
  // These include the numbers that Docker has assigned.
  const ports = service.Endpoint?.Ports ?? spec.EndpointSpec?.Ports ?? [];
  const isExclusive =
    hasData ||
    ports.some(({ PublishMode }) => PublishMode === 'host') ||
    networksOf(spec).some(({ Target }) => Target === 'host') ||
    input.exclusive.includes(Name) ||
    before?.isExclusive === true;
  notes.unshift(isExclusive ? 'starts at cutover' : 'runs in both swarms');
  if (ports.length > 0)
    notes.push(
      `cutover moves ${ports.map((one) => `${one.PublishedPort ?? '*'}/${one.Protocol}`).join(', ')}`,
    );
  if (TaskTemplate.ContainerSpec.Mounts?.some(({ Source }) => Source?.endsWith('/docker.sock')))
    notes.push("mounts Docker's socket, which does not show this swarm");
  const digest = createHash('sha256').update(JSON.stringify(service.Spec)).digest('base64url');
  const body = staged(spec, { ports, isExclusive, mode, digest });
  if (here === undefined) return { ...create('services', body, notes), mayLackData };
  const isCurrent = before?.digest === digest && before.isExclusive === isExclusive;
  return {
    ...(isCurrent ? decide('keep', ...notes) : update('services', here, body, notes)),
    mayLackData,
  };
}

/** A one-time task, such as a database migration, that was deployed as an ordinary service. */
function hasFinished({ ID, Spec }: Service, { tasks }: Inventory): boolean {
  const own = tasks.filter(({ ServiceID }) => ServiceID === ID);
  return (
    (Spec.TaskTemplate.RestartPolicy?.Condition ?? 'any') !== 'any' &&
    own.some(({ Status }) => Status.State === 'complete') &&
    !own.some(({ DesiredState }) => DesiredState === 'running')
  );
}

/** Replaces Docker's ids of networks and nodes. */
function translate(original: Spec, input: PlanInput): Spec {
  const Networks = networksOf(original).map((one) => ({
    ...one,
    Target: input.source.networks.find(({ Id }) => Id === one.Target)?.Name ?? one.Target,
  }));
  const constraints = constraintsOf(original).map((text) =>
    text.replace(
      /^(\s*node\.id\s*[=!]=\s*)(\w+)/i,
      (_, test, id) => test + (counterpart(id, input)?.ID ?? id),
    ),
  );
  const { Networks: _, ...spec } = original;
  return withConstraints(
    { ...spec, TaskTemplate: { ...spec.TaskTemplate, Networks } },
    constraints,
  );
}

/** Volumes and bind mounts are not copied: a task finds its data only on the host where Docker ran it. */
function placeNearData({ ID }: Service, spec: Spec, input: PlanInput) {
  const { Mounts = [] } = spec.TaskTemplate.ContainerSpec;
  const hasData = Mounts.some(
    ({ Source, ReadOnly }) => Source && !ReadOnly && !Source.endsWith('.sock'),
  );
  const result = { spec, notes: [] as string[], hasData, mayLackData: false };
  if (!hasData) return result;
  const tasks = input.source.tasks.filter(
    (one) => one.ServiceID === ID && one.DesiredState === 'running',
  );
  const hosts = new Set(
    tasks.map(({ NodeID }) => counterpart(NodeID, input)?.Description.Hostname),
  );
  const [host] = hosts;
  if ('Global' in spec.Mode && !hosts.has(undefined)) return result;
  if (hosts.size > 1 || host === undefined)
    return { ...result, notes: ['the data of its mounts is not copied'], mayLackData: true };
  const constraints = new Set([...constraintsOf(spec), `node.hostname==${host}`]);
  return {
    ...result,
    spec: withConstraints(spec, [...constraints]),
    notes: [`constrained to ${host}, which has its data`],
  };
}
