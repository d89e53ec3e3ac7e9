// The objects of Docker's API, with the fields that commands read; all others are passed through unchanged. `shoal import`
// reads them from Docker too, so a field that Docker may omit is optional.

/** A JSON object of Docker's API. */
export type Json = { readonly [key: string]: unknown };

type Labels = Readonly<Record<string, string>>;
type Attachments = readonly { readonly Target: string }[];

export interface StoredJson {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly CreatedAt?: string;
  readonly UpdatedAt?: string;
}

interface TlsInfoJson {
  readonly TrustRoot?: string;
  readonly CertIssuerSubject?: string;
  readonly CertIssuerPublicKey?: string;
}

export interface InfoJson {
  readonly Swarm: {
    readonly LocalNodeState: string;
    readonly NodeID: string;
    readonly NodeAddr: string;
    readonly ControlAvailable: boolean;
    readonly Cluster?: { readonly TLSInfo?: TlsInfoJson };
    readonly RemoteManagers?: readonly { readonly NodeID: string; readonly Addr: string }[] | null;
  };
  readonly Warnings?: readonly string[] | null;
}

export interface SwarmJson extends StoredJson {
  readonly Spec: {
    readonly Labels?: Labels;
    readonly CAConfig?: { readonly ForceRotate?: number };
    readonly EncryptionConfig?: { readonly AutoLockManagers?: boolean };
  };
  readonly TLSInfo?: TlsInfoJson;
  readonly RootRotationInProgress?: boolean;
  readonly JoinTokens: { readonly Worker: string; readonly Manager: string };
}

export interface NodeJson extends StoredJson {
  readonly Spec: {
    readonly Name?: string;
    readonly Labels?: Labels;
    readonly Role: string;
    readonly Availability: string;
  };
  readonly Description: {
    readonly Hostname?: string;
    readonly Platform?: PlatformJson;
    readonly TLSInfo?: TlsInfoJson;
    readonly Engine?: { readonly EngineVersion?: string; readonly Labels?: Labels };
  };
  readonly Status: { readonly State: string; readonly Message?: string; readonly Addr?: string };
  readonly ManagerStatus?: {
    readonly Leader?: boolean;
    readonly Reachability: string;
    readonly Addr?: string;
  };
}

export interface ServiceJson extends StoredJson {
  readonly Spec: ServiceSpecJson;
  readonly PreviousSpec?: ServiceSpecJson;
  readonly JobStatus?: {
    readonly JobIteration?: { readonly Index?: number };
    readonly Schedule?: {
      readonly NextRun?: string;
      readonly Running: boolean;
      readonly FailedRuns: number;
    };
  };
  readonly ServiceStatus?: {
    readonly RunningTasks: number;
    readonly DesiredTasks: number;
    readonly CompletedTasks?: number;
  };
  readonly Endpoint?: { readonly Ports?: PortsJson };
  readonly UpdateStatus?: {
    readonly State?: string;
    readonly Message?: string;
    readonly StartedAt?: string;
    readonly CompletedAt?: string;
  };
}

/** `ServiceSpecJson` is a type alias, because an interface would not be assignable to `Json`. */
export type ServiceSpecJson = {
  readonly Name: string;
  readonly Labels?: Labels;
  readonly TaskTemplate: {
    readonly ForceUpdate?: number;
    readonly Runtime?: string;
    readonly Networks?: Attachments;
    readonly RestartPolicy?: { readonly Condition?: string };
    readonly Placement?: {
      readonly Platforms?: readonly PlatformJson[];
      readonly Constraints?: readonly string[];
      readonly MaxReplicas?: number;
    };
    readonly ContainerSpec: {
      readonly Image: string;
      readonly Labels?: Labels;
      readonly Healthcheck?: unknown;
      readonly Mounts?: readonly MountJson[];
      readonly Secrets?: readonly { readonly SecretName: string }[];
      readonly Configs?: readonly { readonly ConfigName: string }[];
    };
  };
  readonly Mode: Json & {
    readonly Replicated?: { readonly Replicas?: number };
    readonly ReplicatedJob?: { readonly TotalCompletions?: number };
  };
  /** Written by clients before API 1.25. */
  readonly Networks?: Attachments;
  readonly EndpointSpec?: { readonly Ports?: PortsJson };
  readonly UpdateConfig?: { readonly Monitor?: number };
};

export type PortsJson = readonly {
  readonly Protocol: string;
  readonly TargetPort: number;
  readonly PublishedPort?: number;
  readonly PublishMode?: string;
}[];

export interface MountJson {
  readonly Type?: string;
  readonly Source?: string;
  readonly ReadOnly?: boolean;
  readonly VolumeOptions?: {
    readonly Labels?: Labels;
    readonly DriverConfig?: { readonly Name?: string; readonly Options?: Labels };
  };
}

export interface PlatformJson {
  readonly Architecture: string;
  readonly OS: string;
}

export interface DistributionJson {
  readonly Descriptor: { readonly digest: string };
  readonly Platforms?: readonly { readonly architecture: string; readonly os: string }[] | null;
}

export interface TaskJson {
  readonly ID: string;
  readonly ServiceID: string;
  readonly NodeID?: string;
  readonly Slot?: number;
  readonly JobIteration?: { readonly Index?: number };
  readonly DueAt?: string;
  readonly NextAttemptAt?: string;
  readonly CreatedAt: string;
  readonly DesiredState: string;
  readonly Spec: { readonly ContainerSpec?: { readonly Image: string } };
  readonly Status: {
    readonly ContainerStatus?: { readonly ContainerID?: string };
    readonly State: string;
    readonly Timestamp: string;
    readonly Err?: string;
    readonly PortStatus?: { readonly Ports?: PortsJson };
    readonly Message?: string;
  };
}

export type BlobCollection = 'secrets' | 'configs';

/** A secret or a config. */
export interface BlobJson extends StoredJson {
  readonly Spec: {
    readonly Name: string;
    readonly Labels?: Labels;
    readonly Data?: string;
    readonly Driver?: { readonly Name?: string };
    readonly Templating?: { readonly Name: string };
  };
}

export interface NetworkJson {
  readonly Id: string;
  readonly Name: string;
  readonly Driver: string;
  readonly Scope: string;
  readonly Created?: string;
  readonly Labels?: Labels | null;
  readonly EnableIPv4?: boolean;
  readonly EnableIPv6?: boolean;
  readonly Internal?: boolean;
  readonly Attachable?: boolean;
  readonly Ingress?: boolean;
  readonly Options?: Labels | null;
  readonly IPAM?: { readonly Config?: readonly { readonly Subnet: string }[] | null };
}

/** Values of the option `encrypted` that turn it off here. In Docker any value turns it on. */
const OFF = ['0', 'f', 'false'];

export const isEncryptedHere = ({ Options }: Pick<NetworkJson, 'Options'>) =>
  !OFF.includes(Options?.['encrypted']?.toLowerCase() ?? 'false');

export function containerOf(spec: Json): Json {
  return (spec['TaskTemplate'] as Json)['ContainerSpec'] as Json;
}

/** A service spec with fields of its container spec and its task template replaced. */
export function withContainer(spec: Json, container: Json, template: Json = {}): Json {
  const ContainerSpec = { ...containerOf(spec), ...container };
  return {
    ...spec,
    TaskTemplate: { ...(spec['TaskTemplate'] as Json), ...template, ContainerSpec },
  };
}

type List<Path extends string, Item> = Record<Path | `${Path}?${string}`, readonly Item[]>;
type Collection<Path extends string, Item> = List<Path, Item> & Record<`${Path}/${string}`, Item>;

/** The answer to GET, by path. */
export type ApiResources = Collection<'/nodes', NodeJson> &
  Collection<'/services', ServiceJson> &
  Collection<'/networks', NetworkJson> &
  Collection<`/${BlobCollection}`, BlobJson> &
  Collection<'/tasks', TaskJson> & {
    '/info': InfoJson;
    '/swarm': SwarmJson;
    '/swarm/unlockkey': { readonly UnlockKey: string };
  };
