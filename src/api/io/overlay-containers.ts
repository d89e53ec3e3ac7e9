import { attempt } from '../../base/attempt.ts';
import { listedEndpoints, selectViews, withoutViewFilters } from '../core/container-filters.ts';
import { CONTAINER_FILTERS, parseFilters } from '../core/filters.ts';
import {
  checkEngineOptions,
  checkOverlayEndpoint,
  checkOverlaySysctls,
} from '../core/newer-options.ts';
import {
  connectRequest,
  ENDPOINT_IFNAME,
  endpointsConfig,
  hasDriverOption,
  isSandbox,
  requestedEndpoints,
} from '../wire/engine-json.ts';
import { apiNotFound, badRequest } from '../wire/errors.ts';
import { asList, asObject } from '../wire/json-values.ts';
import { engineRequest } from '../wire/member-names.ts';
import { expandVolumesFrom, readVolumesFrom } from '../wire/volumes-from.ts';
import { type Call, empty, json, type Method, type Reply, withParameters } from './call.ts';
import type { ContainerNetworks, EngineAnswer } from './container-backend.ts';
import { containerStats } from './container-stats.ts';
import { optionalJson, requestJson, type Upstream } from './upstream.ts';

const CREATE = /^(?:\/v[\d.]+)?\/containers\/create(?:\?|$)/;
const CONTAINER = /^(?:\/v[\d.]+)?\/containers\/([^/?]+)\/(start|restart|json|stats)(?:\?|$)/;
const NETWORK = /^(?:\/v[\d.]+)?\/networks\/([^/?]+)\/(connect|disconnect)(?:\?|$)/;
const REMOVAL = /^(?:\/v[\d.]+)?\/containers\/([^/?]+)(?:\?|$)/;

/** Interface names tried until the engine finds a free one. */
const NAMES_TRIED_MAX = 32;
/** The engine may have to delete large volumes. */
const REMOVAL_MS_MAX = 3_600_000;

/** `pass`: forward the request to the engine, with the body that was read. `undefined`: forward it unread. */
export type Served = Reply | { readonly kind: 'pass'; readonly body: unknown } | undefined;

/** Requests about the engine's containers that involve the swarm's overlays, or a container's view (ADR 21). */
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
    if (verb === 'json') return method === 'GET' ? this.#inspect(ref, call, engine) : undefined;
    if (verb === 'stats') return method === 'GET' ? this.#stats(ref, engine) : undefined;
    const id = await this.#networks.find(decodeURIComponent(ref));
    if (method !== 'POST' || id === undefined) return undefined;
    const path = call.url;
    return answered(
      await this.#networks.start(id, () => requestJson(engine, { method: 'POST', path })),
    );
  }

  /** Lists the views of the engine's containers. */
  async list(call: Call, engine: Upstream): Promise<EngineAnswer> {
    // The engine reports an invalid filter.
    const filters =
      attempt(() => parseFilters(call.query.get('filters'), CONTAINER_FILTERS)) ?? new Map();
    const rest = withoutViewFilters(filters);
    const { url: path } =
      rest.size === filters.size
        ? call
        : withParameters(call, { filters: JSON.stringify(Object.fromEntries(rest)) });
    const { status, json: list } = await requestJson(engine, { path });
    if (!Array.isArray(list)) return { status, json: list };
    return { status, json: selectViews(await this.#completeList(list, engine), filters) };
  }

  /** Podman 4 gives a network's name as its id, so compose would replace the container at each `up`. */
  async #completeList(list: readonly unknown[], engine: Upstream): Promise<readonly unknown[]> {
    const shown = await this.#networks.addToList(list);
    const misnamed = shown
      .flatMap(listedEndpoints)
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
    const body = await this.#inheritVolumes(engineRequest(await call.body()), engine);
    const plan = this.#networks.plan(body, requestedEndpoints(body));
    if (plan === undefined) return { kind: 'pass', body };
    const path = call.url;
    const endpoints = Object.entries(endpointsConfig(body));
    const isOverlay = ([ref]: readonly [string, unknown]) =>
      this.#networks.overlay(ref) !== undefined;
    for (const [ref, endpoint] of endpoints.filter(isOverlay))
      checkOverlayEndpoint(call.version, ref, endpoint);
    checkOverlaySysctls(call.version, body);
    const EndpointsConfig = Object.fromEntries(endpoints.filter((one) => !isOverlay(one)));
    const ofEngine = { ...asObject(body), NetworkingConfig: { EndpointsConfig } };
    checkEngineOptions(engine.apiVersion, 'POST', path, ofEngine);
    return answered(await plan((json) => requestJson(engine, { method: 'POST', path, json })));
  }

  /** Replaces `VolumesFrom` if it names a container whose view differs from the engine's. */
  async #inheritVolumes(body: unknown, engine: Upstream): Promise<unknown> {
    const sources = [];
    let hasView = false;
    for (const { ref, mode } of readVolumesFrom(body)) {
      const path = `/containers/${encodeURIComponent(ref.replace(/^\//, ''))}/json`;
      const { status, json: inspected } = await requestJson(engine, { path });
      // The engine reports a missing container.
      if (status === 404) return body;
      if (status !== 200)
        throw badRequest(
          `--volumes-from: the engine cannot inspect '${ref}' (status ${status}): check it with 'docker inspect'`,
        );
      const view = await this.#networks.addToInspect(inspected);
      hasView ||= view !== undefined;
      sources.push({ view: view ?? inspected, mode });
    }
    return hasView ? expandVolumesFrom(body, sources) : body;
  }

  async #stats(ref: string, engine: Upstream): Promise<Served> {
    const inspected = await optionalJson(engine, { path: `/containers/${ref}/json` });
    const view = inspected && (await this.#networks.addToInspect(inspected));
    return view ? containerStats(engine, view) : undefined;
  }

  async #inspect(ref: string, call: Call, engine: Upstream): Promise<Served> {
    const { status, json: inspected } = await requestJson(engine, { path: call.url });
    // cAdvisor finds sandboxes by their cgroups, and would count each task's traffic twice.
    const { Config, Name } = asObject(inspected);
    if (isSandbox(Config) && String(Name).startsWith('/shoal-sandbox.'))
      throw apiNotFound(`No such container: ${ref}`);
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
    const asked = asObject(body)['EndpointConfig'];
    const overlay = this.#networks.overlay(network);
    if (overlay !== undefined) {
      checkOverlayEndpoint(call.version, overlay.name, asked);
      if (isConnect) await this.#networks.connect(container, overlay.id, endpoint);
      else await this.#networks.disconnect(container, overlay.id);
      return empty(200);
    }
    const id = await this.#networks.find(container);
    const sandbox = await this.#networks.sandboxOf(container);
    if (id === undefined && sandbox === undefined) return { kind: 'pass', body };
    checkEngineOptions(engine.apiVersion, 'POST', call.url, body);
    const joinsSandbox = isConnect && sandbox !== undefined;
    const settings = joinsSandbox
      ? await this.#networks.sandboxEndpoint(container, network, asked)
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
    // A name that the user chose is not retried, because each failure leaves an interface in the namespace.
    const triesMax = hasDriverOption(asked, ENDPOINT_IFNAME) ? 1 : NAMES_TRIED_MAX;
    for (let tries = 1; tries < triesMax && isNameTaken(answer); tries++)
      answer = await send(call.url, withInterfaceName(settings, `eth${tries}`));
    if (id !== undefined) await this.#networks.settle(id);
    if (sandbox !== undefined) await this.#networks.settleSandbox(sandbox);
    return answered(answer);
  }
}

const withInterfaceName = (endpoint: unknown, name: string) => ({
  ...asObject(endpoint),
  DriverOpts: { ...asObject(asObject(endpoint)['DriverOpts']), [ENDPOINT_IFNAME]: name },
});

const isNameTaken = ({ status, json: value }: EngineAnswer) =>
  status >= 500 && /"eth\d+": file exists/.test(String((value as { message?: unknown })?.message));

const answered = ({ status, json: value }: EngineAnswer): Reply =>
  value === undefined ? empty(status) : json(value, status);
