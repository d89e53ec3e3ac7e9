import { attempt } from '../../base/attempt.js';
import { CONTAINER_FILTERS, parseFilters } from '../core/filters.js';
import { connectRequest, requestedEndpoints } from '../wire/engine-json.js';
import { asList, asObject } from '../wire/json-values.js';
import { engineRequest } from '../wire/member-names.js';
import { type Call, empty, json, type Method, type Reply, withParameters } from './call.js';
import type { ContainerNetworks, EngineAnswer } from './container-backend.js';
import { optionalJson, requestJson, type Upstream } from './upstream.js';

const CREATE = /^(?:\/v[\d.]+)?\/containers\/create(?:\?|$)/;
const CONTAINER = /^(?:\/v[\d.]+)?\/containers\/([^/?]+)\/(start|restart|json)(?:\?|$)/;
const NETWORK = /^(?:\/v[\d.]+)?\/networks\/([^/?]+)\/(connect|disconnect)(?:\?|$)/;
const REMOVAL = /^(?:\/v[\d.]+)?\/containers\/([^/?]+)(?:\?|$)/;

/** Interface names tried until the engine finds a free one. */
const NAMES_TRIED_MAX = 32;
/** The engine may have to delete large volumes. */
const REMOVAL_MS_MAX = 3_600_000;

/** `pass`: forward the request to the engine, with the body that was read. `undefined`: forward it unread. */
export type Served = Reply | { readonly kind: 'pass'; readonly body: unknown } | undefined;

/** Requests about the engine's containers that involve the swarm's overlays. */
export class OverlayContainers {
  readonly #networks: ContainerNetworks;

  constructor(networks: ContainerNetworks) {
    this.#networks = networks;
  }

  async serve(method: Method, call: Call, engine: Upstream): Promise<Served> {
    if (method === 'POST' && CREATE.test(call.url)) return this.#create(call, engine);
    if (method === 'DELETE') return this.#remove(call, engine);
    const [, network = '', change] = NETWORK.exec(call.url) ?? [];
    if (method === 'POST' && change !== undefined)
      return this.#change(decodeURIComponent(network), change === 'connect', call, engine);
    const [, ref = '', verb] = CONTAINER.exec(call.url) ?? [];
    if (verb === undefined) return undefined;
    if (verb === 'json') return method === 'GET' ? this.#inspect(call, engine) : undefined;
    const id = await this.#networks.find(decodeURIComponent(ref));
    if (method !== 'POST' || id === undefined) return undefined;
    const path = call.url;
    return answered(
      await this.#networks.start(id, () => requestJson(engine, { method: 'POST', path })),
    );
  }

  /** The engine's containers with their overlays. The filter `network` also matches overlays and the networks of sandboxes. */
  async list(call: Call, engine: Upstream): Promise<EngineAnswer> {
    const wanted = networksOf(call.query.get('filters'));
    if (wanted === undefined) {
      const { status, json: list } = await requestJson(engine, { path: call.url });
      return { status, json: Array.isArray(list) ? await this.#completeList(list, engine) : list };
    }
    const isLocal = wanted.refs.some((ref) => this.#networks.overlay(ref) === undefined);
    const direct = isLocal ? (await requestJson(engine, { path: call.url })).json : [];
    const ids = new Set(asList(direct).map((one) => asObject(one)['Id']));
    const { url: path } = withParameters(call, { filters: JSON.stringify(wanted.others) });
    const { status, json: list } = await requestJson(engine, { path });
    if (!Array.isArray(list)) return { status, json: list };
    const refs = wanted.refs.map((ref) => this.#networks.overlay(ref)?.name ?? ref);
    const matching = (await this.#completeList(list, engine)).filter(
      (one) => ids.has(asObject(one)['Id']) || refs.some((ref) => isOnNetwork(one, ref)),
    );
    return { status, json: matching };
  }

  /** Podman 4 gives a network's name as its id, so compose would replace the container at each `up`. */
  async #completeList(list: readonly unknown[], engine: Upstream): Promise<readonly unknown[]> {
    const shown = await this.#networks.addToList(list);
    const misnamed = shown
      .flatMap(endpointsOf)
      .filter(([name, one]) => asObject(one)['NetworkID'] === name);
    if (misnamed.length === 0) return shown;
    const networks = asList(await optionalJson(engine, { path: '/networks' })).map(asObject);
    const ids = new Map(networks.map(({ Name, Id }) => [Name, Id]));
    for (const [name, endpoint] of misnamed)
      Object.assign(asObject(endpoint), { NetworkID: ids.get(name) ?? name });
    return shown;
  }

  /** Answers when the sandbox is gone too, because the client may remove the container's networks next. */
  async #remove({ url: path }: Call, engine: Upstream): Promise<Served> {
    const ref = REMOVAL.exec(path)?.[1];
    const id = ref && (await this.#networks.find(decodeURIComponent(ref)));
    if (!id) return undefined;
    const answer = await requestJson(engine, { method: 'DELETE', path, timeoutMs: REMOVAL_MS_MAX });
    await this.#networks.settle(id);
    return answered(answer);
  }

  async #create(call: Call, engine: Upstream): Promise<Served> {
    const body = engineRequest(await call.body());
    const plan = this.#networks.plan(body, requestedEndpoints(body));
    if (plan === undefined) return { kind: 'pass', body };
    const path = call.url;
    return answered(await plan((json) => requestJson(engine, { method: 'POST', path, json })));
  }

  async #inspect(call: Call, engine: Upstream): Promise<Served> {
    const { status, json: inspected } = await requestJson(engine, { path: call.url });
    const merged = status === 200 ? await this.#networks.addToInspect(inspected) : undefined;
    return merged === undefined ? undefined : json(merged);
  }

  async #change(
    network: string,
    isConnect: boolean,
    call: Call,
    engine: Upstream,
  ): Promise<Served> {
    const body = engineRequest(await call.body());
    const { container, endpoint } = connectRequest(body);
    const overlay = this.#networks.overlay(network);
    if (overlay !== undefined) {
      if (isConnect) await this.#networks.connect(container, overlay.id, endpoint);
      else await this.#networks.disconnect(container, overlay.id);
      return empty(200);
    }
    const id = await this.#networks.find(container);
    if (id === undefined) return { kind: 'pass', body };
    const sandbox = this.#networks.sandboxOf(id);
    const asked = asObject(body)['EndpointConfig'];
    const joinsSandbox = isConnect && sandbox !== undefined;
    const settings = joinsSandbox
      ? await this.#networks.sandboxEndpoint(id, network, asked)
      : asked;
    const send = (path: string, EndpointConfig?: unknown) =>
      requestJson(engine, {
        method: 'POST',
        path,
        // In the engine, the network namespace belongs to the sandbox.
        json: { ...(body as object), Container: sandbox ?? container, EndpointConfig },
      });
    if (joinsSandbox) await send(call.url.replace(/\/networks\/.*/, '/networks/none/disconnect'));
    let answer = await send(call.url, settings);
    // Docker numbers interfaces without regard to ours. Before version 28, which takes a name, each attempt tries the next.
    for (let tries = 1; tries < NAMES_TRIED_MAX && isNameTaken(answer); tries++)
      answer = await send(call.url, withInterfaceName(settings, `eth${tries}`));
    await this.#networks.settle(id);
    return answered(answer);
  }
}

const withInterfaceName = (endpoint: unknown, name: string) => ({
  ...asObject(endpoint),
  DriverOpts: {
    'com.docker.network.endpoint.ifname': name,
    ...asObject(asObject(endpoint)['DriverOpts']),
  },
});

const isNameTaken = ({ status, json: value }: EngineAnswer) =>
  status >= 500 && /"eth\d+": file exists/.test(String((value as { message?: unknown })?.message));

const endpointsOf = (listed: unknown) =>
  Object.entries(asObject(asObject(asObject(listed)['NetworkSettings'])['Networks']));

/** @param ref A network's name, or the beginning of its id. */
const isOnNetwork = (listed: unknown, ref: string) =>
  endpointsOf(listed).some(
    ([name, one]) => name === ref || String(asObject(one)['NetworkID'] ?? '').startsWith(ref),
  );

const answered = ({ status, json: value }: EngineAnswer): Reply =>
  value === undefined ? empty(status) : json(value, status);

/** Splits off the `network` filter; `undefined` if there is none. */
function networksOf(text: string | null) {
  // The engine reports an invalid filter.
  const filters = attempt(() => parseFilters(text, CONTAINER_FILTERS));
  const refs = filters?.get('network');
  if (filters === undefined || refs === undefined) return undefined;
  const others = [...filters].filter(([name]) => name !== 'network');
  return { refs, others: Object.fromEntries(others) };
}
