import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { dropOldest, MultiMap } from '../../base/collections.ts';
import type { Caller } from '../../model/access.ts';
import { familiarImageName } from '../../model/image-name.ts';
import type { ApiBackend } from '../core/backend.ts';
import { checkEngineOptions } from '../core/newer-options.ts';
import { parseStop } from '../core/parameters.ts';
import { newerApiVersion, olderApiVersion } from '../core/version.ts';
import { type ApiError, apiNotFound, conflict, notSupported } from '../wire/errors.ts';
import { asObject } from '../wire/json-values.ts';
import { redact } from '../wire/redact.ts';
import { API_VERSION, API_VERSION_COMMON } from '../wire/system-json.ts';
import { taskJson } from '../wire/task-json.ts';
import { type Call, empty, json, type Reply, type Route, type ServedRoute } from './call.ts';
import { refuseClusterVolume } from './cluster-volumes.ts';
import type { ContainerBackend } from './container-backend.ts';
import { listContainers } from './container-list.ts';
import { mergeWithEngine } from './engine-merge.ts';
import { execSignalRoute } from './exec-signal.ts';
import { readDeployerExec } from './host-exec.ts';
import { HostRoutes } from './host-routes.ts';
import { readJson } from './http.ts';
import { OverlayContainers } from './overlay-containers.ts';
import { forwardPort, isPortForward } from './port-forward.ts';
import {
  forward,
  optionalJson,
  requestJson,
  splice,
  spliceIfUpgraded,
  type Upstream,
} from './upstream.ts';

/** Exec ids remembered, to route requests about them. */
const EXECS_MAX = 4_096;

const CONTAINER = /^(?:\/v[\d.]+)?\/containers\/([^/?]+)/;
const CONTAINER_VERB = /^(?:\/v[\d.]+)?\/containers\/([^/?]+)(?:\/([a-z]+))?(?:\?|$)/;
const EXEC_VERB = /^(?:\/v[\d.]+)?\/exec\/([^/?]+)\/([a-z]+)(?:\?|$)/;
const IMAGE_PULL = /^(?:\/v[\d.]+)?\/images\/create\?/;
const EXEC = /^(?:\/v[\d.]+)?\/exec\/([^/?]+)\//;
/** These paths are never forwarded to the engine, which may be in a swarm of its own. */
const SWARM_PATHS = /^\/(?:swarm|nodes|services|tasks|secrets|configs|shoal)(?:\/|$)/;
/** `/containers/{verb}` without a container. */
const COLLECTION_VERBS = new Set(['create', 'json', 'prune']);

const TASK_LABEL = 'com.docker.swarm.task.id';

/** Marks requests forwarded by another node, which are not forwarded again. */
export const HOP_HEADER = 'shoal-hop';

interface ExecPlace {
  /** Absent for this node. */
  readonly nodeId?: string | undefined;
  /** Set if a deployer has created the command. */
  readonly taskId?: string;
}

interface Inspected {
  readonly Config?: { readonly Labels?: Readonly<Record<string, string>> | null };
}

/**
 * Routes requests about containers to this host's engine, the host runtime, or the node that runs the
 * container.
 */
export class Gateway {
  readonly #containers: ContainerBackend | undefined;
  readonly #backend: ApiBackend;
  readonly #host: HostRoutes | undefined;
  readonly #overlays: OverlayContainers | undefined;
  /** Commands on other nodes and those of deployers, by exec id, oldest first. */
  readonly #execs = new Map<string, ExecPlace>();
  /** Closes attached connections, by the container reference in their path. */
  readonly #attached = new MultiMap<string, () => void>();

  constructor(containers: ContainerBackend | undefined, backend: ApiBackend) {
    this.#containers = containers;
    this.#backend = backend;
    this.#host = containers?.host && new HostRoutes(containers.host);
    this.#overlays = containers?.networks && new OverlayContainers(containers.networks);
  }

  /** Newest API version that both this agent and the engine support. */
  get apiVersion(): string {
    return olderApiVersion(this.#engine?.apiVersion ?? API_VERSION, API_VERSION);
  }

  get #engine(): Upstream | undefined {
    return this.#containers?.engine();
  }

  /** Shoal's own routes about containers. */
  routes(): Route[] {
    return [execSignalRoute(this.#host?.execs, () => this.#engine)];
  }

  /** A route of the swarm, to which the engine may add its part. */
  swarmRoute(route: ServedRoute): ServedRoute {
    return mergeWithEngine(this.#withAllFields(route), {
      engine: () => this.#engine,
      apiVersion: () => this.apiVersion,
      taskStates: async () => (await this.#host?.all())?.map(({ state }) => state) ?? [],
      hasOverlay: (name) => this.#containers?.networks?.overlay(name)?.name === name,
      forward: (body) => this.#forward(body),
    });
  }

  /**
   * Routes of services drop the fields that the client's API version lacks. A client that has the announced version may
   * be newer, and limited only by this host's engine: its services must keep fields such as `NoNewPrivileges`.
   */
  #withAllFields(route: ServedRoute): ServedRoute {
    if (route.method !== 'POST' || !route.path.startsWith('/services/')) return route;
    return {
      ...route,
      handle: (call) =>
        route.handle(
          call.version === this.apiVersion
            ? { ...call, version: newerApiVersion(call.version, API_VERSION_COMMON) }
            : call,
        ),
    };
  }

  /** A route for containers; `route` itself handles requests if there is no engine. */
  containerRoute(route: ServedRoute): ServedRoute {
    if (SWARM_PATHS.test(route.path)) return route;
    return {
      ...route,
      handle: async (call) => {
        const isAdmin = call.caller.role === 'admin';
        if (!isAdmin && call.rule.owns === 'container') return this.#serveDeployer(route, call);
        const reply =
          (await this.#restartTask(route, call)) ??
          (await this.#copyImage(route, call)) ??
          (await this.#serveHostTask(route, call)) ??
          (await this.#inspectTask(route, call)) ??
          (this.#isRemote(call) ? this.#forward() : await this.#serveLocal(route, call));
        return !isAdmin && call.rule.hidesValues ? this.#hide(call, reply) : reply;
      },
    };
  }

  /** Returns whether the URL names a container that this node lacks, and that only the swarm could locate. */
  async mayBeRemote(url: string): Promise<boolean> {
    const ref = CONTAINER.exec(url)?.[1];
    return ref !== undefined && !COLLECTION_VERBS.has(ref) && !(await this.#isLocal(ref));
  }

  /** Returns the task of a command that a deployer has created. */
  taskOfExec(id: string): string | undefined {
    return this.#execs.get(id)?.taskId;
  }

  /** An answer that would be streamed from an engine or another node is fetched instead. */
  async #hide({ url }: Call, reply: Reply): Promise<Reply> {
    if (reply.kind === 'json') return json(redact(reply.value), reply.status);
    const request = { url, headers: {} };
    const upstream = (await this.#remoteNodeOf(request)) ?? this.#engine;
    if (upstream === undefined) throw withoutEngine(url);
    const answer = await requestJson(upstream, { path: request.url });
    return json(redact(answer.json), answer.status);
  }

  /** Creates a command, or looks up a path. The admission has replaced the container by its task, so no name is looked up again. */
  async #serveDeployer({ method }: ServedRoute, call: Call): Promise<Reply> {
    const isLookup = method === 'HEAD';
    const body = isLookup ? undefined : readDeployerExec(call.caller, await call.body());
    const task = this.#backend.manager?.task(call.param('id'));
    const id = task?.status.container?.id;
    if (task?.nodeId === undefined || !id)
      throw conflict(`task ${call.param('id')} is not running: see 'shoal service ps SERVICE'`);
    const nodeId = task.nodeId === this.#backend.swarm().nodeId ? undefined : task.nodeId;
    const place = { nodeId, taskId: task.id };
    const onHost = nodeId === undefined ? await this.#host?.find(id) : undefined;
    if (this.#host && onHost && body)
      return json(this.#remember(place, this.#host.execs.create(onHost, body)), 201);
    const path = `/v${call.version}/containers/${encodeURIComponent(id)}`;
    const upstream = nodeId === undefined ? this.#engine : this.#containers?.node(nodeId);
    if (upstream === undefined) throw withoutEngine(path);
    if (isLookup)
      return {
        kind: 'raw',
        serve(request, response) {
          request.url = `${path}/archive?${call.query}`;
          return forward(upstream, request, response);
        },
      };
    const answer = await requestJson(upstream, {
      method: 'POST',
      path: `${path}/exec`,
      json: body,
    });
    return json(this.#remember(place, answer.json), answer.status);
  }

  /** Forwards a path without a route to the engine; `undefined` if the engine cannot know it. */
  unknownRoute(path: string): ServedRoute | undefined {
    if (this.#engine === undefined || SWARM_PATHS.test(path)) return undefined;
    return { method: 'GET', path: '*', handle: () => this.#forward() };
  }

  /** Handles protocol upgrades: attach, exec, build sessions and forwarded ports. */
  async upgrade(
    caller: Caller,
    request: IncomingMessage,
    socket: Duplex,
    head: Buffer,
  ): Promise<void> {
    const ports = this.#containers?.ports;
    if (ports !== undefined && isPortForward(request.url))
      return forwardPort(ports, request, socket, head);
    const exec = EXEC.exec(request.url ?? '')?.[1] ?? '';
    if (this.#host?.execs.has(exec)) return this.#host.execs.attach(exec, request, socket, head);
    const upstream = (await this.#remoteNodeOf(request)) ?? this.#engine;
    if (upstream === undefined) throw withoutEngine(request.url ?? '');
    const [, ref = '', verb] = CONTAINER_VERB.exec(request.url ?? '') ?? [];
    if (verb === 'attach' && upstream.nodeId === undefined)
      await this.#containers?.networks?.prepareAttach(decodeURIComponent(ref));
    const connect = caller.role === 'admin' ? splice : spliceIfUpgraded;
    const close = await connect(upstream, request, socket, head);
    if (verb !== 'attach') return;
    this.#attached.set(ref, close);
    socket.once('close', () => this.#attached.set(ref, close, false));
  }

  /**
   * Closes attached connections after a failed start. The engine never saw the start request, so it would
   * keep them open, and `docker run` would hang.
   */
  #closeAttached({ url }: Call): void {
    const [, ref = '', verb] = CONTAINER_VERB.exec(url) ?? [];
    if (verb === 'start') for (const close of this.#attached.get(ref)) close();
  }

  /**
   * Restarts a running task of this node. If its runtime did that alone, the agent would see the task exit, and the
   * container would run beside its replacement.
   */
  async #restartTask({ method }: ServedRoute, call: Call): Promise<Reply | undefined> {
    const [, ref = '', verb] = CONTAINER_VERB.exec(call.url) ?? [];
    if (method !== 'POST' || verb !== 'restart') return undefined;
    const taskId =
      (await this.#host?.find(decodeURIComponent(ref)))?.taskId ??
      (await this.#inspect(ref))?.Config?.Labels?.[TASK_LABEL];
    if (taskId === undefined) return undefined;
    return (await this.#containers?.restartTask?.(taskId, parseStop(call.query)))
      ? empty(204)
      : undefined;
  }

  /**
   * Answers the inspection of a container with the task, if the reference is the id of a task on another node.
   * `docker inspect` asks for a container first. A 404 would lead it to the task, but `docker exec`, `logs` and `attach`
   * begin with the same request and accept such an id. So the task gets the few fields that these commands read.
   */
  async #inspectTask({ method }: ServedRoute, call: Call): Promise<Reply | undefined> {
    const [, ref = '', verb] = CONTAINER_VERB.exec(call.url) ?? [];
    if (method !== 'GET' || verb !== 'json' || call.header(HOP_HEADER) !== '') return undefined;
    const task = this.#findRemote(ref)?.task;
    if (task === undefined || (await this.#isLocal(ref))) return undefined;
    const networks = this.#backend.networks();
    const { tty = false, openStdin = false } = task.spec.container;
    return json({
      ...taskJson(task, (id) => networks.find((one) => one.id === id)),
      Config: { Tty: tty, OpenStdin: openStdin },
      State: { Running: task.status.state === 'running' },
      HostConfig: {},
      NetworkSettings: {},
    });
  }

  /** Serves the pull of `docker pull` or `docker run` from the machine's engine, if this is a lab node. */
  async #copyImage({ method }: ServedRoute, { url, query }: Call): Promise<Reply | undefined> {
    const [name, tag] = [query.get('fromImage'), query.get('tag')];
    if (method !== 'POST' || !IMAGE_PULL.test(url) || !name || tag?.includes(':')) return undefined;
    // The CLI may add Docker Hub's prefix, which podman's locally built images lack.
    const image = familiarImageName(tag ? `${name}:${tag}` : name);
    const copied = await this.#containers?.copyImage?.(image);
    return copied ? json({ status: `Copied ${copied} from this machine's engine` }) : undefined;
  }

  async #serveHostTask(route: ServedRoute, call: Call): Promise<Reply | undefined> {
    const host = this.#host;
    if (host === undefined) return undefined;
    const [, exec, execVerb] = EXEC_VERB.exec(call.url) ?? [];
    if (exec !== undefined && execVerb !== undefined && host.execs.has(exec))
      return host.execs.serve(route.method, execVerb, exec, call);
    const [, ref = '', verb = ''] = CONTAINER_VERB.exec(call.url) ?? [];
    if (ref === '' || COLLECTION_VERBS.has(ref)) return undefined;
    const container = await host.find(decodeURIComponent(ref));
    return container && host.serve(route.method, verb, container, call);
  }

  async #serveLocal(route: ServedRoute, call: Call): Promise<Reply> {
    const engine = this.#engine;
    if (route.path === '/containers/json')
      return listContainers(call, { engine, overlays: this.#overlays, host: this.#host });
    const volume = await refuseClusterVolume(route.method, call);
    if (engine === undefined) return route.handle(call);
    if (volume !== undefined) return this.#forward(volume);
    const served = await this.#overlays?.serve(route.method, call, engine).catch((error) => {
      this.#closeAttached(call);
      throw error;
    });
    if (served === undefined) return this.#forward();
    return served.kind === 'pass' ? this.#forward(served.body) : served;
  }

  /** Forwards the request to its node or this host's engine; `body` replaces one that was already read. */
  #forward(body?: unknown): Reply {
    return {
      kind: 'raw',
      serve: async (request, response) => {
        const node = await this.#remoteNodeOf(request);
        const upstream = node ?? this.#engine;
        if (upstream === undefined) throw apiNotFound('page not found');
        const path = request.url ?? '';
        if (node === undefined)
          checkEngineOptions(upstream.apiVersion, request.method ?? '', path, body);
        if (node === undefined || request.method !== 'POST' || !path.endsWith('/exec'))
          return forward(upstream, request, response, body);
        const made = await requestJson(node, {
          method: 'POST',
          path,
          json: await readJson(request),
        });
        response.writeHead(made.status, { 'Content-Type': 'application/json' });
        response.end(`${JSON.stringify(this.#remember({ nodeId: node.nodeId }, made.json))}\n`);
      },
    };
  }

  #isRemote(call: Call): boolean {
    if (call.header(HOP_HEADER) !== '') return false;
    const ref = CONTAINER.exec(call.url)?.[1] ?? '';
    const exec = EXEC.exec(call.url)?.[1] ?? '';
    return this.#execs.get(exec)?.nodeId !== undefined || this.#findRemote(ref) !== undefined;
  }

  #findRemote(ref: string) {
    if (ref === '' || COLLECTION_VERBS.has(ref)) return undefined;
    return this.#containers?.findRemote(decodeURIComponent(ref));
  }

  /** The other node that has the request's container. Rewrites the URL to the container's full id. */
  async #remoteNodeOf(
    request: Pick<IncomingMessage, 'url' | 'headers'>,
  ): Promise<Upstream | undefined> {
    const containers = this.#containers;
    const url = request.url ?? '/';
    if (request.headers[HOP_HEADER] !== undefined) return undefined;
    const execNode = this.#execs.get(EXEC.exec(url)?.[1] ?? '')?.nodeId;
    if (execNode !== undefined) return containers?.node(execNode);
    const ref = CONTAINER.exec(url)?.[1] ?? '';
    const remote = this.#findRemote(ref);
    // Local containers take precedence.
    if (remote === undefined || (await this.#isLocal(ref))) return undefined;
    request.url = url.replace(`/containers/${ref}`, `/containers/${remote.containerId}`);
    return containers?.node(remote.nodeId);
  }

  async #isLocal(ref: string): Promise<boolean> {
    return ((await this.#host?.find(ref)) ?? (await this.#inspect(ref))) !== undefined;
  }

  /** Returns a container of this host's engine. */
  async #inspect(ref: string): Promise<Inspected | undefined> {
    const engine = this.#engine;
    return (
      engine && ((await optionalJson(engine, { path: `/containers/${ref}/json` })) as Inspected)
    );
  }

  /** Remembers where a new command is, because later requests have only its id. Returns the answer for the client. */
  #remember(place: ExecPlace, answer: unknown): unknown {
    const id = asObject(answer)['Id'];
    if (typeof id === 'string') this.#execs.set(id, place);
    dropOldest(this.#execs, EXECS_MAX);
    return answer ?? { message: 'the node sent no response' };
  }
}

function withoutEngine(url: string): ApiError {
  const container = CONTAINER.exec(url)?.[1];
  if (container !== undefined) return apiNotFound(`No such container: ${container}`);
  const exec = EXEC.exec(url)?.[1];
  if (exec !== undefined) return apiNotFound(`No such exec instance: ${exec}`);
  return notSupported('this node has no container engine');
}
