import { type Backend, json, type Route, type SwarmEvent } from '../../api/index.js';
import { PAGE_PATH, type Page, pageHtml, VIEW_PATH } from '../../observe/index.js';
import type { SwarmNode } from '../swarm/swarm-node.js';
import { publicNodeError } from './disclosure.js';
import { FlowRates } from './flow-rates.js';

const EVENTS_MAX = 200;

/** The status page of this node. It reads only local state, and only while a browser asks. */
export class StatusPage {
  readonly #node: SwarmNode;
  readonly #hostname: string;
  readonly #rates = new FlowRates();
  /** Events of this node that are not in the managers' history. */
  readonly #events: SwarmEvent[] = [];

  constructor(node: SwarmNode, hostname: string, backend: Pick<Backend, 'onEvent'>) {
    this.#node = node;
    this.#hostname = hostname;
    backend.onEvent?.((event) => {
      if (event.kind !== 'fault' && !['connect', 'disconnect'].includes(event.action)) return;
      if (this.#events.push(event) > EVENTS_MAX) this.#events.shift();
    });
  }

  routes(): Route[] {
    return [
      {
        method: 'GET',
        path: PAGE_PATH,
        handle: () => ({ kind: 'text', type: 'text/html; charset=utf-8', text: pageHtml('live') }),
      },
      {
        method: 'GET',
        path: VIEW_PATH,
        peers: 'managers',
        handle: async ({ query }) => json(await this.view(query, true)),
      },
    ];
  }

  /** The answer of `/healthz`, which needs no login. */
  health(): { readonly ok: boolean; readonly detail: object } {
    const { state, error } = this.#node.describe();
    const detail = { state, ...(error !== '' && { error: publicNodeError(error) }) };
    return { ok: this.#node.health().ok, detail };
  }

  /** @param isAdministrator The client has access to the whole API. */
  async view(query: URLSearchParams, isAdministrator: boolean): Promise<Page> {
    const { inactivePage, viewPage } = await import('./views.js');
    await this.#node.active?.data.refresh();
    const swarm = this.#node.active;
    if (swarm === undefined) {
      const local = this.#node.describe();
      const error = isAdministrator ? local.error : publicNodeError(local.error);
      return inactivePage(this.#hostname, { ...local, error });
    }
    const { ports } = swarm.ingress.stats();
    this.#rates.add(performance.now(), new Map(ports.map(({ key, accepted }) => [key, accepted])));
    const names = new Map<string, string>(
      swarm.assignments.nodes.map(({ id, hostname }) => [id, hostname]),
    );
    return viewPage(query.get('view') ?? 'overview', query.get('filter') ?? '', {
      swarm,
      ports,
      rates: this.#rates,
      events: this.#events,
      isAdministrator,
      nowMs: Date.now(),
      nameOf: (id = '') => names.get(id) ?? id,
    });
  }
}
