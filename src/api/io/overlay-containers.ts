import { CONTAINER_FILTERS, parseFilters } from '../core/filters.js';
import { connectRequest, requestedEndpoints } from '../wire/engine-json.js';
import { engineRequest } from '../wire/member-names.js';
import { type Call, empty, json, type Method, type Reply } from './call.js';
import type { ContainerNetworks, EngineAnswer } from './container-backend.js';
import { requestJson, type Upstream } from './upstream.js';

const CREATE = /^(?:\/v[\d.]+)?\/containers\/create(?:\?|$)/;
const CONTAINER = /^(?:\/v[\d.]+)?\/containers\/([^/?]+)\/(start|restart|json)(?:\?|$)/;
const NETWORK = /^(?:\/v[\d.]+)?\/networks\/([^/?]+)\/(connect|disconnect)(?:\?|$)/;
const LIST = /^(?:\/v[\d.]+)?\/containers\/json(?:\?|$)/;

/** Interface names tried until the engine finds a free one. */
const NAMES_TRIED_MAX = 32;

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
    const [, network = '', change] = NETWORK.exec(call.url) ?? [];
    if (method === 'POST' && change !== undefined)
      return this.#change(decodeURIComponent(network), change === 'connect', call, engine);
    const [, ref = '', verb] = CONTAINER.exec(call.url) ?? [];
    if (verb === undefined) return undefined;
    if (verb === 'json') {
      return method === 'GET' && ref !== '' ? this.#inspect(call, engine) : undefined;
    }
    const id = await this.#networks.find(decodeURIComponent(ref));
    if (method !== 'POST' || id === undefined) return undefined;
    const path = call.url;
    return answered(
      await this.#networks.start(id, () => requestJson(engine, { method: 'POST', path })),
    );
  }

  /** The engine's containers with their overlays. Applies `network` filters that name overlays. */
  async list(call: Call, engine: Upstream): Promise<EngineAnswer> {
    const filters = LIST.test(call.url) ? call.query.get('filters') : null;
    const wanted = filters === null ? undefined : networksOf(filters);
    const overlays = wanted?.refs.map((ref) => this.#networks.overlay(ref)?.name);
    if (wanted === undefined || overlays === undefined || overlays.includes(undefined)) {
      const { status, json: list } = await requestJson(engine, { path: call.url });
      return { status, json: Array.isArray(list) ? this.#networks.addToList(list) : list };
    }
    const query = new URLSearchParams(call.query);
    query.set('filters', JSON.stringify(wanted.others));
    const path = `${call.url.split('?')[0]}?${query}`;
    const { status, json: list } = await requestJson(engine, { path });
    if (!Array.isArray(list)) return { status, json: list };
    const matching = this.#networks.addToList(list).filter((one) => {
      const { NetworkSettings: settings } = one as ListedNetworks;
      return overlays.some((name) => settings?.Networks?.[name ?? ''] !== undefined);
    });
    return { status, json: matching };
  }

  async #create(call: Call, engine: Upstream): Promise<Served> {
    const body = engineRequest(await call.body());
    const plan = this.#networks.plan(body, requestedEndpoints(body));
    if (plan === undefined) return { kind: 'pass', body };
    const path = call.url;
    const answer = await requestJson(engine, { method: 'POST', path, json: plan.body });
    const { Id: id } = (answer.json ?? {}) as { readonly Id?: unknown };
    if (answer.status === 201 && typeof id === 'string') await plan.onCreated(id);
    return answered(answer);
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
    const sandbox = id === undefined ? undefined : this.#networks.sandboxOf(id);
    if (sandbox === undefined) return { kind: 'pass', body };
    // In the engine, the network namespace belongs to the sandbox.
    const send = (path: string, name: string) =>
      requestJson(engine, {
        method: 'POST',
        path: path.replace(/\/networks\/[^/]+\//, `/networks/${encodeURIComponent(name)}/`),
        json: { ...(body as object), Container: sandbox },
      });
    if (isConnect) await send(call.url.replace(/\/connect(?=\?|$)/, '/disconnect'), 'none');
    let answer = await send(call.url, network);
    // The engine numbers interfaces (eth0, …) without regard to ours, and tries the next on each attempt.
    for (let tries = 1; tries < NAMES_TRIED_MAX && isNameTaken(answer); tries++)
      answer = await send(call.url, network);
    return answered(answer);
  }
}

const isNameTaken = ({ status, json: value }: EngineAnswer) =>
  status >= 500 && /"eth\d+": file exists/.test(String((value as { message?: unknown })?.message));

interface ListedNetworks {
  readonly NetworkSettings?: { readonly Networks?: Readonly<Record<string, unknown>> };
}

const answered = ({ status, json: value }: EngineAnswer): Reply =>
  value === undefined ? empty(status) : json(value, status);

/** Splits off the `network` filter; `undefined` if there is none. */
function networksOf(
  text: string,
): { readonly refs: readonly string[]; readonly others: object } | undefined {
  let filters: ReturnType<typeof parseFilters>;
  try {
    filters = parseFilters(text, CONTAINER_FILTERS);
  } catch {
    // The engine reports the error.
    return undefined;
  }
  const refs = filters.get('network');
  if (refs === undefined || refs.length === 0) return undefined;
  const others = [...filters].filter(([name]) => name !== 'network');
  return { refs, others: Object.fromEntries(others) };
}
