import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import { errorCode } from '../../base/error.ts';
import { parseJson } from '../../base/json.ts';
import { NAMESPACE_LABEL, PREDEFINED_NETWORKS } from '../../model/service-model.ts';
import { parseFilters } from '../core/filters.ts';
import { infoForVersion } from '../core/info-versions.ts';
import { isSelectedForPrune, NETWORK_FILTERS } from '../core/selection.ts';
import { newerApiVersion } from '../core/version.ts';
import {
  HIDDEN_SANDBOX_LABEL,
  infoWithContainerCounts,
  infoWithoutEngine,
  isOverlayRequest,
  isSandboxEvent,
  mergedInfo,
  mergedPrune,
  mergedVersion,
} from '../wire/engine-json.ts';
import { ApiError, conflict, roleRefusal } from '../wire/errors.ts';
import { asList, asNumber, asObject } from '../wire/json-values.ts';
import { engineRequest } from '../wire/member-names.ts';
import { redactProxyLogins } from '../wire/redact.ts';
import { API_VERSION_MIN } from '../wire/system-json.ts';
import {
  type Advance,
  type Call,
  json,
  type Reply,
  type ServedRoute,
  withParameters,
} from './call.ts';
import { watchClose } from './long-operation.ts';
import { readPruneFilters } from './routes/networks.ts';
import { parseTimeMs } from './time-parameter.ts';
import {
  linesOf,
  optionalJson,
  requestJson,
  requestStream,
  type Upstream,
  type UpstreamRequest,
} from './upstream.ts';

/** Delay before the engine's events are requested again. */
const RECONNECT_MS = 500;

export interface MergeOptions {
  engine(): Upstream | undefined;
  /** Newest API version that both this agent and the engine support. */
  apiVersion(): string;
  taskStates(): Promise<readonly string[]>;
  hasOverlay(name: string): boolean;
  /** Forwards the request to the engine; `body` replaces one that was already read. */
  forward(body?: unknown): Reply;
}

type Merge = (route: ServedRoute, call: Call, engine: Upstream) => Reply | Promise<Reply>;

/** Adds the engine's part to routes that both the swarm and the engine have: networks, info, events. */
export function mergeWithEngine(route: ServedRoute, options: MergeOptions): ServedRoute {
  const name = `${route.method} ${route.path}`;
  if (name === 'GET /info') return { ...route, handle: (call) => info(route, call, options) };
  if (name === 'GET /events') return { ...route, handle: (call) => events(route, call, options) };
  const merge = mergesOf(options)[name];
  if (merge === undefined) return route;
  return {
    ...route,
    handle: (call) => {
      const engine = options.engine();
      return engine === undefined ? route.handle(call) : merge(route, call, engine);
    },
  };
}

const mergesOf = ({ apiVersion, hasOverlay, forward }: MergeOptions): Record<string, Merge> => ({
  'GET /version': async (route, call, engine) =>
    merged(
      await route.handle(call),
      await optionalJson(engine, { path: '/version' }),
      (own, theirs) => mergedVersion(own, theirs, apiVersion(), oldestVersion(theirs)),
    ),
  'GET /networks': async (route, call, engine) => {
    const reply = await route.handle(call);
    const read = mayListLocal(call) ? requireJson : optionalJson;
    return merged(reply, await read(engine, { path: call.url }), (own, theirs) => [
      ...asList(own),
      ...localNetworks(theirs),
    ]);
  },
  'GET /networks/:id': (route, call, engine) =>
    call.query.get('scope') === 'swarm'
      ? route.handle(call)
      : swarmNetworkFirst(route, call, engine, forward),
  'DELETE /networks/:id': (route, call, engine) =>
    call.caller.role === 'admin'
      ? swarmNetworkFirst(route, call, engine, forward)
      : route.handle(call),
  'POST /networks/create': async (route, call) => {
    const body = engineRequest(await call.body());
    if (isOverlayRequest(body)) return route.handle({ ...call, body: async () => body });
    if (call.caller.role !== 'admin')
      throw roleRefusal(call.caller, 'create a network that is not an overlay', 'the role admin');
    const name = asObject(body)['Name'];
    if (typeof name === 'string' && hasOverlay(name))
      throw conflict(`network with name ${name} already exists`);
    return forward(body);
  },
  'POST /networks/prune': async (route, call, engine) => {
    // An engine that does not respond stops the request before any change.
    const all = await requireJson(engine, { path: '/networks' });
    return merged(
      await route.handle(call),
      await pruneLocalNetworks(engine, call, all),
      mergedPrune,
    );
  },
});

/** Oldest API version that both this agent and the engine support. */
function oldestVersion(engineVersion: unknown): string {
  const theirs = String(asObject(engineVersion)['MinAPIVersion'] ?? API_VERSION_MIN);
  return newerApiVersion(theirs, API_VERSION_MIN);
}

/** `GET /info`, whose container counts include host tasks and exclude sandboxes, as `docker ps` does. */
async function info(route: ServedRoute, call: Call, options: MergeOptions): Promise<Reply> {
  const engine = options.engine();
  const own = await route.handle(call);
  if (own.kind !== 'json') return own;
  const tasks = await options.taskStates();
  const reply = (value: unknown, sandboxes?: unknown) =>
    json(infoForVersion(infoWithContainerCounts(value, tasks, sandboxes), call.version));
  if (engine === undefined) return reply(own.value);
  const theirs = await optionalJson(engine, { path: '/info' });
  if (theirs === undefined) return reply(infoWithoutEngine(own.value));
  const filters = encodeURIComponent(JSON.stringify({ label: [HIDDEN_SANDBOX_LABEL] }));
  const path = `/containers/json?all=1&filters=${filters}`;
  const sandboxes = await optionalJson(engine, { path });
  const shown = call.caller.role === 'admin' ? theirs : redactProxyLogins(theirs);
  return reply(mergedInfo(own.value, shown), sandboxes);
}

/**
 * The engine may be a node of a Docker Swarm, as during an import. The networks of that swarm look like this swarm's,
 * and may have the same names: the agent neither shows nor removes them.
 */
const isOfSwarm = (network: unknown) => asObject(network)['Scope'] === 'swarm';

/** @param list The engine's answer to `GET /networks`. */
const localNetworks = (list: unknown) => asList(list).filter((one) => !isOfSwarm(one));

/** A stack's networks belong to the swarm, so a node whose engine is down can still deploy and remove stacks. */
function mayListLocal({ query }: Call): boolean {
  const filters = parseFilters(query.get('filters'), NETWORK_FILTERS);
  const isOnly = (key: string, value: string) => filters.get(key)?.every((one) => one === value);
  const isOfStack = filters.get('label')?.some((one) => one.split('=')[0] === NAMESPACE_LABEL);
  return !(isOnly('scope', 'swarm') || isOnly('driver', 'overlay') || isOfStack);
}

const engineFailure = (what: string) =>
  new ApiError(
    { code: 'API_UNAVAILABLE' },
    `the container engine ${what}, so its networks are unknown: check the engine, or list only the swarm's with --filter scope=swarm`,
  );

/** @throws ApiError API_UNAVAILABLE */
async function requireJson(engine: Upstream, request: UpstreamRequest): Promise<unknown> {
  if (engine.isUnreachable === true) throw engineFailure('does not respond');
  const answer = await requestJson(engine, request);
  if (answer.status !== 200) throw engineFailure(`responded with status ${answer.status}`);
  return answer.json;
}

/** @throws ApiError API_UNAVAILABLE */
async function isDockerSwarmNetwork(engine: Upstream, ref: string): Promise<boolean> {
  const path = `/networks/${encodeURIComponent(ref)}`;
  if (engine.isUnreachable === true) throw engineFailure('does not respond');
  return isOfSwarm((await requestJson(engine, { path })).json);
}

/** Removes unused local networks. The engine's own `POST /networks/prune` would also remove those of a Docker Swarm. */
async function pruneLocalNetworks(engine: Upstream, call: Call, all: unknown): Promise<unknown> {
  // A client that asks for progress (API 1.56) must accept a single report too.
  const { url: path } = call.query.has('stream')
    ? withParameters(call, { stream: undefined })
    : call;
  if (!asList(all).some(isOfSwarm)) return requireJson(engine, { method: 'POST', path });
  const { filters, untilMs } = readPruneFilters(call);
  const deleted: unknown[] = [];
  for (const { Id, Name, Created, Labels, ConfigOnly } of localNetworks(all).map(asObject)) {
    const labels = asObject(Labels) as Readonly<Record<string, string>>;
    if (ConfigOnly === true || PREDEFINED_NETWORKS.has(String(Name))) continue;
    if (!isSelectedForPrune(labels, Date.parse(String(Created)), filters, untilMs)) continue;
    // The engine refuses if the network is in use.
    const { status } = await requestJson(engine, { method: 'DELETE', path: `/networks/${Id}` });
    if (status < 300) deleted.push(Name);
  }
  return { NetworksDeleted: deleted };
}

/** Tries the swarm's networks, then the engine's local ones. */
async function swarmNetworkFirst(
  route: ServedRoute,
  call: Call,
  engine: Upstream,
  forward: MergeOptions['forward'],
): Promise<Reply> {
  if (route.method === 'GET' && call.query.get('scope') === 'local') return forward();
  try {
    return await route.handle(call);
  } catch (error) {
    const isUnknown = errorCode(error) === 'SWARM_NOT_FOUND';
    if (isUnknown && !(await isDockerSwarmNetwork(engine, call.param('id')))) return forward();
    throw error;
  }
}

async function events(route: ServedRoute, call: Call, options: MergeOptions): Promise<Reply> {
  const own = await route.handle(call);
  if (own.kind !== 'stream') return own;
  return {
    kind: 'stream',
    open: (response, ended) =>
      own.open(response, ended, (advance) => followEngine(options, call, response, advance)),
  };
}

/** Writes the engine's events until the requested time, also of an engine that starts or restarts later. */
async function followEngine(
  options: MergeOptions,
  call: Call,
  response: ServerResponse,
  advance: Advance,
): Promise<void> {
  const until = call.query.get('until') ?? '';
  const untilMs = parseTimeMs(until, call.nowMs) ?? Number.POSITIVE_INFINITY;
  const signal = watchClose(response);
  const pathSince = (atMs: number) => withParameters(call, { since: (atMs / 1000).toFixed(3) }).url;
  let path = call.url;
  // An upgraded engine may refuse its predecessor's API version until the agent has learnt the new one.
  let refusedVersion: string | undefined;
  while (!signal.aborted) {
    const engine = options.engine();
    const version = engine?.apiVersion;
    const answer =
      engine === undefined || engine.isUnreachable === true || version === refusedVersion
        ? undefined
        : await requestStream(engine, { path }, signal).catch(() => undefined);
    if (answer?.statusCode === 200) {
      await copyEvents(call, answer, response, signal, advance);
      path = pathSince(Date.now());
    } else {
      if (answer !== undefined) refusedVersion = version;
      answer?.destroy();
      if (path === call.url && !call.query.get('since')) path = pathSince(call.nowMs);
    }
    advance(Infinity);
    const leftMs = untilMs - Date.now();
    if (leftMs <= 0) return;
    await delay(Math.min(leftMs, RECONNECT_MS), undefined, { signal }).catch(() => undefined);
  }
}

async function copyEvents(
  { caller }: Call,
  answer: IncomingMessage,
  response: ServerResponse,
  signal: AbortSignal,
  advance: Advance,
): Promise<void> {
  try {
    for await (const line of linesOf(answer)) {
      advance(asNumber(asObject(parseJson(line))['timeNano']) / 1e6);
      if (isSandboxEvent(line) || !response.writable) continue;
      // These events quote the command, which may have a password.
      if (caller.role !== 'admin' && /"Action": ?"exec/.test(line)) continue;
      if (!response.write(`${line}\n`)) await once(response, 'drain', { signal });
    }
  } catch {
    // The engine has stopped: the swarm's events continue.
  }
}

/** If the engine fails, the swarm's part is the answer. */
function merged(
  own: Reply,
  theirs: unknown,
  merge: (own: unknown, theirs: unknown) => unknown,
): Reply {
  if (own.kind !== 'json' || theirs === undefined) return own;
  return json(merge(own.value, theirs), own.status);
}
