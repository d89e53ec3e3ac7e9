import pMap from 'p-map';
import { requestJson, type Upstream, type UpstreamRequest } from '../../../api/io/upstream.ts';
import {
  ApiError,
  apiNotFound,
  badRequest,
  conflict,
  unavailable,
} from '../../../api/wire/errors.ts';
import {
  asList,
  asNumber,
  asObject,
  asText,
  asTextMap,
  asTexts,
  type JsonValue,
} from '../../../api/wire/json-values.ts';
import { errorMessage } from '../../../base/error.ts';
import { splitPair } from '../../../base/split-pair.ts';
import { askNodes } from '../../../model/io/ask-nodes.ts';
import { bodyOf } from '../core/create-request.ts';
import type { ClassicClusterFacts } from '../core/info.ts';
import type { ClassicContainer, ClassicImage, ClassicNode } from '../core/node.ts';
import { hasPolicy } from '../core/reschedule.ts';
import { type ContainerClaims, claimsOf } from '../wire/claims.ts';
import type { ListOrigin } from '../wire/lists.ts';

/** Response timeout, after which a node counts as unhealthy. */
const ANSWER_MS_MAX = 5_000;
/** Containers of one node inspected concurrently. */
const INSPECTS_AT_ONCE = 8;
/** Age at which an engine's info is queried again, as in the classic Swarm. */
const REFRESH_MS = 30_000;

export interface ClassicNodeState extends ClassicNode, Pick<ClassicMember, 'isRestarting'> {
  /** Entries of the engine's container list, stopped containers included. */
  readonly list: readonly JsonValue[];
  /** The managers consider the node failed. A timed-out request is not enough. */
  readonly hasFailed: boolean;
  readonly inspected: ReadonlyMap<string, Inspected>;
}

interface Engine {
  readonly hasEngine: boolean;
  readonly labels: Readonly<Record<string, string>>;
}

interface CachedNode {
  engine: Engine;
  engineAtMs: number;
  list: readonly JsonValue[];
  containers: readonly ClassicContainer[];
  images: readonly ClassicImage[];
  /** The key is the container id. Only `update` changes an existing container. */
  inspected: Map<string, Inspected>;
}

interface Inspected {
  readonly claims: ContainerClaims;
  /** The create request, if the container has a rescheduling policy. */
  readonly body?: JsonValue;
  isOutdated?: true;
}

const EMPTY: CachedNode = {
  engine: { hasEngine: false, labels: {} },
  engineAtMs: Number.NEGATIVE_INFINITY,
  list: [],
  containers: [],
  images: [],
  inspected: new Map(),
};

export interface NodeAnswer {
  readonly origin: ListOrigin;
  readonly status: number;
  readonly json: unknown;
}

/** The engines of all nodes. Caches each node's last state, which is shown while it is unreachable. */
export class ClassicCluster {
  readonly backend: ClassicBackend;
  readonly #cache = new Map<string, CachedNode>();

  constructor(backend: ClassicBackend) {
    this.backend = backend;
  }

  upstream(id: string): Upstream {
    return this.backend.upstream(id);
  }

  request(id: string, request: Parameters<typeof requestJson>[1]) {
    return requestJson(this.upstream(id), request);
  }

  members(): readonly ClassicMember[] {
    const members = this.backend.members();
    const ids = new Set(members.map(({ id }) => id));
    for (const id of this.#cache.keys()) if (!ids.has(id)) this.#cache.delete(id);
    return members;
  }

  /** Queries all nodes. Unreachable ones are returned in their last known state. */
  async refresh(): Promise<ClassicNodeState[]> {
    const asked = await askNodes(this.members(), (member) => this.#refreshNode(member));
    return asked.map(({ answer }) => answer);
  }

  /** `undefined` if the node has left the swarm. */
  origin(id: string): ListOrigin | undefined {
    const member = this.members().find((one) => one.id === id);
    return member && originOf(member, (this.#cache.get(id) ?? EMPTY).engine);
  }

  /** Last known containers of the nodes that are not in `answered`. */
  lost(answered: ReadonlySet<string>): { readonly origin: ListOrigin; readonly one: JsonValue }[] {
    return this.members().flatMap((member) => {
      const cached = this.#cache.get(member.id);
      if (answered.has(member.id) || cached === undefined) return [];
      const origin = originOf(member, cached.engine);
      return cached.list.map((one) => ({ origin, one }));
    });
  }

  /** Whether the container is rescheduled when its node fails. */
  hasPolicy(id: string): boolean {
    return this.#cache.values().some(({ inspected }) => inspected.get(id)?.body);
  }

  /** Has the next refresh inspect the container again. If its node fails first, it is rescheduled as it was. */
  markOutdated(nodeId: string, containerId: string): void {
    const entry = this.#cache.get(nodeId)?.inspected.get(containerId);
    if (entry !== undefined) entry.isOutdated = true;
  }

  /**
   * Sends a request to all healthy nodes. A list omits those that fail to respond.
   *
   * @param only Name of a node, to send the request to this one alone.
   * @throws ApiError API_UNAVAILABLE if it is unknown whether a node has made a change.
   */
  async requestAll(
    request: UpstreamRequest,
    timeoutMs = ANSWER_MS_MAX,
    only?: string,
  ): Promise<NodeAnswer[]> {
    const wanted = this.members().filter(({ name, problem }) =>
      only === undefined ? problem === undefined : only === name,
    );
    const asked = await askNodes(wanted, async ({ id, problem }) =>
      problem === undefined
        ? await this.request(id, { ...request, timeoutMs }).catch(() => undefined)
        : undefined,
    );
    const silent = asked.filter(({ answer }) => (answer?.status ?? 503) === 503);
    if (silent.length > 0 && (request.method ?? 'GET') !== 'GET')
      throw unavailable(
        `the request is incomplete, because the engine of ${silent.map(({ node }) => node.name).join(', ')} does not respond: try again`,
      );
    return asked.flatMap(({ node, answer }) =>
      answer === undefined ? [] : { origin: node, ...answer },
    );
  }

  /** Like `requestAll`. @throws ApiError if no node succeeded. */
  async requireAny(request: UpstreamRequest, timeoutMs?: number): Promise<NodeAnswer[]> {
    return requireSuccess(await this.requestAll(request, timeoutMs));
  }

  async #refreshNode(member: ClassicMember): Promise<ClassicNodeState> {
    const cached = this.#cache.get(member.id) ?? EMPTY;
    if (member.problem !== undefined) return stateOf(member, cached);
    try {
      const now = await this.#query(member, cached);
      this.#cache.set(member.id, now);
      return stateOf(member, now);
    } catch (error) {
      return stateOf(member, cached, errorMessage(error));
    }
  }

  async #query(member: ClassicMember, cached: CachedNode): Promise<CachedNode> {
    const upstream = this.upstream(member.id);
    const isExpired = performance.now() - cached.engineAtMs > REFRESH_MS;
    const [containers, images, info] = await Promise.all([
      get(upstream, '/containers/json?all=1'),
      get(upstream, '/images/json'),
      isExpired ? get(upstream, '/info') : undefined,
    ]);
    const list = asList(containers).map(asObject);
    const inspected = await this.#inspect(upstream, list, cached.inspected);
    return {
      engine: info === undefined ? cached.engine : engineOf(asObject(info)),
      engineAtMs: info === undefined ? cached.engineAtMs : performance.now(),
      list,
      containers: list.map((one) => containerOf(one, inspected)),
      images: asList(images).map(asObject).map(imageOf),
      inspected,
    };
  }

  async #inspect(
    upstream: Upstream,
    list: readonly JsonValue[],
    cached: ReadonlyMap<string, Inspected>,
  ): Promise<Map<string, Inspected>> {
    const found = await pMap(
      list,
      async (one) => {
        const id = asText(one['Id']);
        const entry = cached.get(id);
        if (entry !== undefined && !entry.isOutdated) return [[id, entry] as const];
        const { status, json } = await requestJson(upstream, {
          path: `/containers/${id}/json`,
          timeoutMs: ANSWER_MS_MAX,
        });
        // The container was removed after it was listed.
        if (status !== 200) return [];
        const whole = asObject(json);
        const claims = claimsOf(asObject(whole['Config']), asObject(whole['HostConfig']));
        const isKept = hasPolicy({ labels: asTextMap(one['Labels']) });
        return [[id, { claims, ...(isKept ? { body: bodyOf(whole) } : {}) }] as const];
      },
      { concurrency: INSPECTS_AT_ONCE },
    );
    return new Map(found.flat());
  }
}

/** @throws ApiError with the first node's message, if no node succeeded. */
export function requireSuccess(answers: NodeAnswer[]): NodeAnswer[] {
  const [first] = answers;
  if (first === undefined || answers.some(({ status }) => status < 400)) return answers;
  const message = asText(asObject(first.json)['message']) || `status ${first.status}`;
  if (first.status === 404) throw apiNotFound(message);
  if (first.status === 409) throw conflict(message);
  throw first.status < 500 ? badRequest(message) : clusterRefusal(message);
}

export const clusterRefusal = (message: string) => new ApiError({ code: 'API_REFUSED' }, message);

async function get(upstream: Upstream, path: string): Promise<unknown> {
  const { status, json } = await requestJson(upstream, { path, timeoutMs: ANSWER_MS_MAX });
  if (status === 200) return json;
  throw new Error(asText(asObject(json)['message']) || `${path} returned status ${status}`);
}

/** Derives the classic Swarm's labels from an engine's info. */
function engineOf(info: JsonValue): Engine {
  const driver = asText(info['Driver']);
  const engineLabels = asTexts(info['Labels']).map((text) => splitPair(text, ''));
  const facts = {
    storagedriver: driver,
    executiondriver: asText(info['DefaultRuntime']),
    kernelversion: asText(info['KernelVersion']),
    operatingsystem: asText(info['OperatingSystem']),
    ostype: asText(info['OSType']),
  };
  const derived = Object.entries(facts).filter(([, value]) => value !== '');
  return {
    hasEngine: driver !== '',
    labels: { ...Object.fromEntries(derived), ...Object.fromEntries(engineLabels) },
  };
}

function containerOf(one: JsonValue, inspected: ReadonlyMap<string, Inspected>): ClassicContainer {
  const id = asText(one['Id']);
  const { ports = [], cpus = 0, memoryBytes = 0 } = inspected.get(id)?.claims ?? {};
  const open = asList(one['Ports']).flatMap((port) => {
    const { PublicPort, Type, IP } = asObject(port);
    const number = asNumber(PublicPort);
    return number === 0 ? [] : [{ port: String(number), protocol: asText(Type), ip: asText(IP) }];
  });
  return {
    id,
    names: asTexts(one['Names']).map((name) => name.replace(/^\//, '')),
    labels: asTextMap(one['Labels']),
    state: asText(one['State']),
    ports: [...ports, ...open],
    cpus,
    memoryBytes,
  };
}

function imageOf(image: JsonValue): ClassicImage {
  return { id: asText(image['Id']), tags: asTexts(image['RepoTags']) };
}

function stateOf(member: ClassicMember, cached: CachedNode, problem?: string): ClassicNodeState {
  return {
    ...originOf(member, cached.engine),
    ...(problem === undefined ? {} : { problem }),
    hasEngine: cached.engine.hasEngine,
    containers: cached.containers,
    images: cached.images,
    list: cached.list,
    hasFailed: member.problem !== undefined,
    inspected: cached.inspected,
  };
}

function originOf(member: ClassicMember, { labels }: Engine): ClassicMember {
  return { ...member, labels: { ...member.labels, ...labels } };
}

/** A node of the swarm, as its managers see it. */
export interface ClassicMember extends ListOrigin {
  /** Why the node cannot be reached; absent if it can. */
  readonly problem?: string;
  /** The node is neither drained nor paused. */
  readonly isActive: boolean;
  /** Only the node's agent is unreachable: its containers still run. */
  readonly isRestarting?: boolean;
}

/** The agent, as the classic endpoint needs it. */
export interface ClassicBackend {
  readonly self: string;
  /** All nodes. @throws SwarmError SWARM_INACTIVE, SWARM_NOT_MANAGER */
  members(): readonly ClassicMember[];
  /** Docker's API of one node, which may be this one. */
  upstream(id: string): Upstream;
  /** Returns true on one endpoint of the swarm, which reschedules containers before the others do. */
  isFirst(): boolean;
  facts(): Omit<ClassicClusterFacts, 'time'>;
}
