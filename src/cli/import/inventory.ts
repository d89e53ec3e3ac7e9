import type { AgentClient } from '../client/agent-client.js';
import type { BlobJson, NetworkJson, ServiceJson, TaskJson } from '../client/swarm-api.js';

type Labels = Readonly<Record<string, string>>;
export type Ports = NonNullable<NonNullable<ServiceJson['Endpoint']>['Ports']>;
type Attachments = readonly { readonly Target: string }[];

export interface Mount {
  readonly Type?: string;
  readonly Source?: string;
  readonly ReadOnly?: boolean;
  readonly VolumeOptions?: {
    readonly DriverConfig?: { readonly Name?: string; readonly Options?: Labels };
  };
}

/** With the further fields that an import reads; all others are copied unchanged. */
export type Spec = ServiceJson['Spec'] & {
  readonly TaskTemplate: {
    readonly Runtime?: string;
    readonly Networks?: Attachments;
    readonly Placement?: {
      readonly Constraints?: readonly string[];
      readonly MaxReplicas?: number;
    };
    readonly ContainerSpec: {
      readonly Mounts?: readonly Mount[];
      readonly Secrets?: readonly { readonly SecretName: string }[];
      readonly Configs?: readonly { readonly ConfigName: string }[];
    };
  };
  /** Written by clients before API 1.25. */
  readonly Networks?: Attachments;
  readonly EndpointSpec?: { readonly Ports?: Ports };
  readonly UpdateConfig?: { readonly Monitor?: number };
};

export type Service = Omit<ServiceJson, 'Spec'> & {
  readonly Spec: Spec;
  readonly PreviousSpec?: Spec;
};
export type Blob = BlobJson & {
  readonly Spec: { readonly Data?: string; readonly Driver?: unknown };
};

export interface Network extends NetworkJson {
  readonly Driver: string;
  readonly Ingress?: boolean;
  readonly Options?: Labels | null;
  readonly IPAM?: { readonly Config?: readonly { readonly Subnet: string }[] | null };
}

export interface SwarmNode {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: { readonly Labels?: Labels; readonly Availability: string };
  readonly Description: { readonly Hostname?: string };
  readonly Status: { readonly State: string };
}

/** The objects of a swarm, Docker's or Shoal's. */
export interface Inventory {
  readonly id: string;
  readonly nodes: readonly SwarmNode[];
  readonly networks: readonly Network[];
  readonly configs: readonly Blob[];
  readonly secrets: readonly Blob[];
  readonly services: readonly Service[];
  readonly tasks: readonly TaskJson[];
}

export interface Swarms {
  /** Docker's. */
  readonly source: Inventory;
  readonly target: Inventory;
}

/** A task in one of these states has a process, or may get one at any moment. */
const ACTIVE_STATES = ['assigned', 'accepted', 'preparing', 'ready', 'starting', 'running'];

export const isActive = ({ Status }: TaskJson) => ACTIVE_STATES.includes(Status.State);

export const hasFailed = ({ Status }: TaskJson) => ['failed', 'rejected'].includes(Status.State);

export const isUpdating = ({ UpdateStatus }: Service) =>
  ['updating', 'rollback_started'].includes(UpdateStatus?.State ?? '');

/** The only node with this host name. A host that joined again has left an entry that is down. */
function nodeNamed({ nodes }: Inventory, hostname: string | undefined): SwarmNode | undefined {
  const named = nodes.filter(({ Description }) => Description.Hostname === hostname);
  const candidates =
    named.length > 1 ? named.filter(({ Status }) => Status.State === 'ready') : named;
  return candidates.length === 1 ? candidates[0] : undefined;
}

/** The node here that corresponds to one of Docker's. */
export function counterpart(
  id: string | undefined,
  { source, target }: Swarms,
): SwarmNode | undefined {
  const hostname = source.nodes.find(({ ID }) => ID === id)?.Description.Hostname;
  return nodeNamed(source, hostname)?.ID === id ? nodeNamed(target, hostname) : undefined;
}

export function networksOf({ TaskTemplate, Networks }: Spec): Attachments {
  return TaskTemplate.Networks ?? Networks ?? [];
}

/** @throws CliError CLI_UNREACHABLE, CLI_REFUSED */
export async function readInventory(client: AgentClient): Promise<Inventory> {
  const get = <Value>(path: string) => client.call('GET', path) as Promise<Value>;
  const { ID: id } = await get<{ ID: string }>('/swarm');
  const services = await get<Service[]>('/services');
  const networks = (await get<Network[]>('/networks')).filter(({ Scope }) => Scope === 'swarm');
  // The list omits the swarm's entries for `host` and `bridge`.
  for (const { Target } of services.flatMap(({ Spec }) => networksOf(Spec)))
    if (!networks.some(({ Id }) => Id === Target))
      networks.push(await get(`/networks/${encodeURIComponent(Target)}?scope=swarm`));
  return {
    id,
    services,
    networks,
    nodes: await get('/nodes'),
    configs: await get('/configs'),
    secrets: await get('/secrets'),
    tasks: await get('/tasks'),
  };
}
