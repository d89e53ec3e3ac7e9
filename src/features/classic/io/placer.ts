import { conflict } from '../../../api/wire/errors.ts';
import { asList, asObject, asText, asTextMap } from '../../../api/wire/json-values.ts';
import { OperationQueue } from '../../../base/io/operation-queue.ts';
import type { Prng } from '../../../base/prng.ts';
import type { ClassicStrategy } from '../../../model/classic.ts';
import {
  type CreateRequest,
  localBody,
  onlyOnNode,
  onlyWithImage,
  parseCreate,
  preferringNode,
} from '../core/create-request.ts';
import type { Requirements } from '../core/filters.ts';
import { type ClassicContainer, splitNodeName } from '../core/node.ts';
import { hasPolicy } from '../core/reschedule.ts';
import { chooseNode } from '../core/scheduler.ts';
import { isImage } from '../wire/image-name.ts';
import { type ClassicCluster, type ClassicNodeState, clusterRefusal } from './cluster.ts';
import { type PullHeaders, pull } from './pull.ts';
import { withQuery } from './route.ts';

/** Timeout of an engine's response to a create request. */
const CREATE_MS_MAX = 120_000;

export interface Created {
  readonly status: number;
  readonly json: unknown;
  readonly nodeId: string;
  /** The container is rescheduled when its node fails. */
  readonly hasPolicy: boolean;
}

/** Creates containers in the cluster. Nodes are chosen one request at a time; creation is concurrent. */
export class ClassicPlacer {
  readonly #cluster: ClassicCluster;
  readonly #strategy: ClassicStrategy;
  readonly #prng: Prng;
  /** The nodes of containers that are not created yet. These count when the next node is chosen. */
  readonly #pending = new Map<ClassicContainer, string>();
  readonly #placements = new OperationQueue();

  constructor(cluster: ClassicCluster, strategy: ClassicStrategy, prng: Prng) {
    this.#cluster = cluster;
    this.#strategy = strategy;
    this.#prng = prng;
  }

  /**
   * @param replaced Id of the rescheduled container, whose name and resources become free.
   * @throws ApiError with the classic Swarm's message.
   */
  async create(
    body: unknown,
    query: URLSearchParams,
    headers: PullHeaders,
    signal: AbortSignal,
    replaced?: string,
  ): Promise<Created> {
    const parsed = parseCreate(body);
    if (typeof parsed === 'string') throw clusterRefusal(parsed);
    if (/^host(?::|$)/.test(parsed.requirements.image)) throw clusterRefusal(HOST_IMAGE_TEXT);
    const request = await this.#preferNetworkOwner(parsed);
    const first = await this.#createOnce(request, query, replaced);
    if (!lacksImage(first)) return first;
    const { image } = request.requirements;
    const failure = await pull(this.#cluster.upstream(first.nodeId), image, headers, signal);
    if (failure === undefined)
      return this.#createOnce(onlyOnNode(request, first.nodeId), query, replaced);
    // No registry has the image, but another node may.
    const nodes = await this.#cluster.refresh();
    if (!nodes.some(({ images }) => images.some((one) => isImage(image, one))))
      throw clusterRefusal(failure);
    return this.#createOnce(onlyWithImage(request), query, replaced);
  }

  /** Chooses a node for a network. @throws ApiError if none is healthy. */
  async anyNode(): Promise<ClassicNodeState> {
    return this.#choose(await this.#cluster.refresh(), NO_REQUIREMENTS);
  }

  /** @throws ApiError API_CONFLICT if a container of the cluster has this name. */
  requireFreeName(name: string, nodes: readonly ClassicNodeState[]): void {
    const isTaken =
      nodes.some((node) =>
        node.containers.some((one) => one.names.includes(name) && !isLostReplica(node, one)),
      ) || this.#pending.keys().some(({ names }) => names.includes(name));
    if (isTaken)
      throw conflict(
        `Conflict: The name ${name} is already assigned. You have to delete (or rename) that container to be able to assign ${name} to a container again.`,
      );
  }

  async #createOnce(
    request: CreateRequest,
    query: URLSearchParams,
    replaced: string | undefined,
  ): Promise<Created> {
    const place = () => this.#place(request, query, replaced);
    const { node, nodes, pending } = await this.#placements.run(place);
    try {
      const localName = (ref: string) => splitNodeName(ref, nodes).name;
      const answer = await this.#cluster.request(node.id, {
        method: 'POST',
        path: withQuery('/containers/create', query),
        json: localBody(request.body, localName),
        timeoutMs: CREATE_MS_MAX,
      });
      const labels = asTextMap(request.body['Labels']);
      return { ...answer, nodeId: node.id, hasPolicy: hasPolicy({ labels }) };
    } finally {
      this.#pending.delete(pending);
    }
  }

  async #place(request: CreateRequest, query: URLSearchParams, replaced: string | undefined) {
    const nodes = (await this.#cluster.refresh()).map((node) => ({
      ...node,
      containers: [
        ...node.containers.filter(({ id }) => id !== replaced),
        ...[...this.#pending].flatMap(([one, nodeId]) => (nodeId === node.id ? one : [])),
      ],
    }));
    const name = query.get('name') ?? '';
    if (name !== '') this.requireFreeName(name, nodes);
    const node = this.#choose(nodes, request.requirements);
    const { ports, cpus, memoryBytes } = request.requirements;
    const names = name === '' ? [] : [name];
    const pending = { id: '', names, labels: {}, state: 'created', ports, cpus, memoryBytes };
    this.#pending.set(pending, node.id);
    return { node, nodes, pending };
  }

  #choose(nodes: readonly ClassicNodeState[], requirements: Requirements): ClassicNodeState {
    const chosen = chooseNode(nodes, requirements, this.#strategy, this.#prng);
    if (typeof chosen === 'string') throw clusterRefusal(chosen);
    return chosen;
  }

  /** Prefers the node of the container's network, if only one engine has it. */
  async #preferNetworkOwner(request: CreateRequest): Promise<CreateRequest> {
    if (request.network === '') return request;
    const answers = await this.#cluster.requestAll({ path: '/networks' });
    // Overlays are available on every node.
    if (answers.some(({ json }) => isOverlay(json, request.network))) return request;
    const origins = answers.map(({ origin }) => origin);
    const { node, name } = splitNodeName(request.network, origins);
    const owner = answers.find(
      ({ origin, json }) =>
        (node === undefined || origin.name === node) &&
        asList(json).some((one) => {
          const { Name, Id, Scope } = asObject(one);
          return Scope === 'local' && (Name === name || asText(Id) === name);
        }),
    );
    return owner === undefined ? request : preferringNode(request, owner.origin.name);
  }
}

/**
 * docker-compose numbers new replicas after those that it can list, so it reuses the name of one on a lost node. That is
 * allowed unless the container will be rescheduled, or has data that its namesake would silently lack.
 */
function isLostReplica(node: ClassicNodeState, container: ClassicContainer): boolean {
  if (!node.hasFailed || node.isRestarting || hasPolicy(container)) return false;
  const mounts = asList(node.list.find((one) => one['Id'] === container.id)?.['Mounts']);
  const hasData = mounts.map(asObject).some(({ RW, Type }) => RW === true && Type !== 'tmpfs');
  return 'com.docker.compose.container-number' in container.labels && !hasData;
}

const HOST_IMAGE_TEXT =
  'the image host runs commands on the hosts, as services only: docker service create … host COMMAND, with --constraint node.hostname==NODE for one node';

const NO_REQUIREMENTS: Requirements = {
  image: '',
  constraints: [],
  affinities: [],
  isOnHostNetwork: false,
  dependencies: [],
  ports: [],
  cpus: 0,
  memoryBytes: 0,
};

function isOverlay(networks: unknown, ref: string): boolean {
  return asList(networks).some((one) => {
    const { Name, Id, Scope } = asObject(one);
    return Scope === 'swarm' && (Name === ref || Id === ref);
  });
}

function lacksImage({ status, json }: Created): boolean {
  return status === 404 && /no such image/i.test(asText(asObject(json)['message']));
}
