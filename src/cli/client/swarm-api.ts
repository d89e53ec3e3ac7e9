import { printable } from '../../base/printable.js';
import { NAMESPACE_LABEL } from '../../base/service-model.js';
import type { Json } from '../compose/convert.js';
import { CliError } from '../error.js';
import { type AgentClient, notFound } from './agent-client.js';

/** The fields of Docker's objects that the commands read; all others are passed through unchanged. */
export interface ServiceJson {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: {
    readonly Name: string;
    readonly Labels?: Readonly<Record<string, string>>;
    readonly TaskTemplate: {
      readonly ForceUpdate?: number;
      readonly RestartPolicy?: { readonly Condition?: string };
      readonly Placement?: { readonly Platforms?: readonly PlatformJson[] };
      readonly ContainerSpec: { readonly Image: string; readonly Healthcheck?: unknown };
    };
    readonly Mode: Readonly<Record<string, unknown>>;
  };
  readonly PreviousSpec?: Json;
  readonly JobStatus?: { readonly JobIteration?: { readonly Index?: number } };
  readonly ServiceStatus?: {
    readonly RunningTasks: number;
    readonly DesiredTasks: number;
    readonly CompletedTasks?: number;
  };
  readonly Endpoint?: {
    readonly Ports?: readonly {
      readonly Protocol: string;
      readonly TargetPort: number;
      readonly PublishedPort?: number;
      readonly PublishMode?: string;
    }[];
  };
  readonly UpdateStatus?: { readonly State?: string; readonly Message?: string };
}

export interface PlatformJson {
  readonly Architecture: string;
  readonly OS: string;
}

interface DistributionJson {
  readonly Descriptor: { readonly digest: string };
  readonly Platforms?: readonly { readonly architecture: string; readonly os: string }[] | null;
}

export interface TaskJson {
  readonly ID: string;
  readonly ServiceID: string;
  readonly NodeID?: string;
  readonly Slot?: number;
  readonly JobIteration?: { readonly Index?: number };
  readonly CreatedAt: string;
  readonly DesiredState: string;
  readonly Spec: { readonly ContainerSpec?: { readonly Image: string } };
  readonly Status: {
    readonly State: string;
    readonly Timestamp: string;
    readonly Err?: string;
    readonly Message?: string;
  };
}

export interface BlobJson {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: {
    readonly Name: string;
    readonly Labels?: Readonly<Record<string, string>>;
    readonly Templating?: { readonly Name: string };
  };
}

export interface NetworkJson {
  readonly Id: string;
  readonly Name: string;
  readonly Scope: string;
  readonly Attachable?: boolean;
}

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

const authHeader = (auth: string | undefined) =>
  auth === undefined ? {} : { 'x-registry-auth': auth };

type Filters = Readonly<Record<string, readonly string[]>>;

function query(filters: Filters, more: Readonly<Record<string, string>> = {}): string {
  return new URLSearchParams({ filters: JSON.stringify(filters), ...more }).toString();
}

function ofStack(stack: string): Filters {
  return { label: [`${NAMESPACE_LABEL}=${stack}`] };
}

/** Typed calls of Docker's API. */
export class SwarmApi {
  readonly #client: AgentClient;
  readonly #isQuiet: boolean;

  /** @param isQuiet Prints no warnings about services: for those of Shoal itself, which the user cannot change. */
  constructor(client: AgentClient, { isQuiet = false } = {}) {
    this.#client = client;
    this.#isQuiet = isQuiet;
  }

  /** @param stack `undefined`: services of all stacks. */
  async services(stack: string | undefined): Promise<readonly ServiceJson[]> {
    const filters = stack === undefined ? { label: [NAMESPACE_LABEL] } : ofStack(stack);
    return (await this.#get(`/services?${query(filters, { status: 'true' })}`)) as ServiceJson[];
  }

  async allServices(): Promise<readonly ServiceJson[]> {
    return (await this.#get('/services?status=true')) as ServiceJson[];
  }

  /** @param id Id, name or unique id prefix. */
  service(id: string): Promise<ServiceJson> {
    return this.#get(`/services/${encodeURIComponent(id)}`) as Promise<ServiceJson>;
  }

  async tasks(filters: Filters): Promise<readonly TaskJson[]> {
    return (await this.#get(`/tasks?${query(filters)}`)) as TaskJson[];
  }

  async nodeNames(): Promise<ReadonlyMap<string, string>> {
    const nodes = (await this.#get('/nodes')) as {
      readonly ID: string;
      readonly Description: { readonly Hostname: string };
    }[];
    return new Map(nodes.map((node) => [node.ID, node.Description.Hostname]));
  }

  async networks(stack: string): Promise<readonly NetworkJson[]> {
    return (await this.#get(`/networks?${query(ofStack(stack))}`)) as NetworkJson[];
  }

  /** `undefined` if it does not exist. */
  async network(name: string): Promise<NetworkJson | undefined> {
    return (await this.#getOptional(`/networks/${encodeURIComponent(name)}`)) as
      | NetworkJson
      | undefined;
  }

  async createNetwork(body: unknown): Promise<string> {
    const made = (await this.#client.call('POST', '/networks/create', body)) as {
      Id: string;
      Warning?: string;
    };
    if (made.Warning) console.error(`WARNING: ${made.Warning}`);
    return made.Id;
  }

  async blobs(kind: BlobKind, stack: string): Promise<readonly BlobJson[]> {
    return (await this.#get(`/${kind}?${query(ofStack(stack))}`)) as BlobJson[];
  }

  async blob(kind: BlobKind, name: string): Promise<BlobJson | undefined> {
    return (await this.#getOptional(`/${kind}/${encodeURIComponent(name)}`)) as
      | BlobJson
      | undefined;
  }

  async createBlob(kind: BlobKind, spec: unknown): Promise<string> {
    const made = (await this.#client.call('POST', `/${kind}/create`, spec)) as { ID: string };
    return made.ID;
  }

  async updateBlob(kind: BlobKind, { ID, Version }: BlobJson, spec: unknown): Promise<void> {
    await this.#client.call('POST', `/${kind}/${ID}/update?version=${Version.Index}`, spec);
  }

  /** Asks the image's registry, through the node's container engine. */
  async distribution(image: string, auth: string | undefined): Promise<DistributionJson> {
    const path = `/distribution/${image}/json`;
    return (await this.#client.call('GET', path, undefined, authHeader(auth))) as DistributionJson;
  }

  async createService(spec: unknown, auth?: string): Promise<string> {
    const made = (await this.#postService('/services/create', spec, auth)) as { ID: string };
    return made.ID;
  }

  async updateService({ ID, Version }: ServiceJson, spec: unknown, auth?: string): Promise<void> {
    await this.#postService(`/services/${ID}/update?version=${Version.Index}`, spec, auth);
  }

  async rollbackService({ ID, Version, Spec }: ServiceJson): Promise<void> {
    const path = `/services/${ID}/update?version=${Version.Index}&rollback=previous`;
    await this.#postService(path, Spec);
  }

  async #postService(path: string, spec: unknown, auth?: string): Promise<unknown> {
    const answer = await this.#client.call('POST', path, spec, authHeader(auth));
    const { Warnings } = (answer ?? {}) as { Warnings?: readonly string[] | null };
    if (!this.#isQuiet)
      for (const warning of Warnings ?? []) console.error(`WARNING: ${printable(warning)}`);
    return answer;
  }

  async remove(kind: BlobKind | 'services' | 'networks', id: string): Promise<void> {
    await this.#client.call('DELETE', `/${kind}/${encodeURIComponent(id)}`);
  }

  /** Best effort; the managers refuse to remove an object that a service uses. */
  async removeIfUnused(kind: BlobKind | 'networks', id: string): Promise<void> {
    await this.remove(kind, id).catch((error) => {
      if (!(error instanceof CliError)) throw error;
    });
  }

  #get(path: string): Promise<unknown> {
    return this.#client.call('GET', path);
  }

  async #getOptional(path: string): Promise<unknown> {
    try {
      return await this.#get(path);
    } catch (error) {
      if (notFound(error)) return undefined;
      throw error;
    }
  }
}

export type BlobKind = 'secrets' | 'configs';
