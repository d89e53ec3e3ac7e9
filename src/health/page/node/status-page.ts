import { readFileSync } from 'node:fs';
import { freemem, totalmem } from 'node:os';
import type { OwnNode, SwarmParts, SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { parseCpuTime } from '../../../agent/tasks/usage-counters.ts';
import {
  type ApiBackend,
  json,
  plainRoute,
  type Route,
  type SwarmEvent,
  type SwarmNodes,
} from '../../../api/index.ts';
import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import type { SwarmEdge, SwarmFlows } from '../../../model/policy/index.ts';
import type { TaskObject } from '../../../model/service-model.ts';
import { type NodeOverview, type Overview, reportPort } from '../../problems/index.ts';
import type { Overviews } from '../../problems/node/overviews.ts';
import { publicNodeError, publicReason } from '../core/disclosure.ts';
import { type HistorySample, IDLE_INTERVAL_MS, SampleHistory } from '../core/history.ts';
import { LOAD_PATH, PAGE_PATH, type Page, pageHtml, VIEW_PATH } from '../index.ts';
import type { NodeUsageView } from './remote.ts';
import { ResponseCache } from './response-cache.ts';

const EVENTS_MAX = 200;
const LOAD_FRESH_MS = 1000;
const FLOWS_FRESH_MS = 3000;
const LOG_FRESH_MS = { running: 1500, ended: 10_000 };
/** An open page makes a manager ask at most 20 nodes a second for their reports. */
const OVERVIEW_FRESH_MS_PER_NODE = 50;

/** What the page needs of the policy feature. */
export interface FlowViews {
  gatherFlows(
    swarm: SwarmParts,
    nodes: SwarmNodes,
    query: URLSearchParams,
    options: { readonly sparesMetered: boolean },
  ): Promise<SwarmFlows>;
  createEvaluator(
    assignments: SwarmParts['assignments'],
  ): (edge: SwarmEdge) => SwarmEdge['verdict'];
}

/** Serves this node's status page. Without a browser it only takes one sample a minute for the plots. */
export class StatusPage {
  readonly #node: OwnNode;
  readonly #loadFlowViews: () => Promise<FlowViews>;
  readonly #nodes: SwarmNodes;
  readonly #overviews: Overviews;
  readonly #history = new SampleHistory();
  readonly #recentOverviews = new ResponseCache<Overview>();
  readonly #loads = new ResponseCache<NodeUsageView | undefined>();
  readonly #flows = new ResponseCache<SwarmFlows>();
  readonly #logs = new ResponseCache<readonly string[] | Error>();
  /** Events of this node that are not in the managers' history. */
  readonly #events: SwarmEvent[] = [];

  constructor(
    node: OwnNode,
    nodes: SwarmNodes,
    overviews: Overviews,
    backend: Pick<ApiBackend, 'onEvent'>,
    loadFlowViews: () => Promise<FlowViews>,
  ) {
    this.#loadFlowViews = loadFlowViews;
    this.#node = node;
    this.#nodes = nodes;
    this.#overviews = overviews;
    backend.onEvent?.((event) => {
      if (event.kind !== 'fault' && !['connect', 'disconnect'].includes(event.action)) return;
      if (this.#events.push(event) > EVENTS_MAX) this.#events.shift();
    });
  }

  /** Records the history until the node's session ends. It uses a timer that runs anyway. */
  record(swarm: SwarmParts): void {
    const sample = async () => {
      // The data process is not woken for counters that cannot have changed.
      if (mayHaveTraffic(swarm)) await swarm.data.refreshCounters();
      this.#history.add(takePageSample(swarm));
    };
    let dueMs = 0;
    const stop = addHousekeeping(() => {
      if (performance.now() < dueMs) return;
      dueMs = performance.now() + IDLE_INTERVAL_MS;
      // A sample fails while the agent is out of descriptors, which must not end the agent.
      sample().catch(() => {});
    });
    swarm.session.onEnd(stop);
  }

  routes(): Route[] {
    const type = 'text/html; charset=utf-8';
    return [
      plainRoute('GET', PAGE_PATH, () => ({ kind: 'text', type, text: pageHtml('live') })),
      plainRoute('GET', VIEW_PATH, async ({ query }) => json(await this.view(query, true))),
      plainRoute('GET', LOAD_PATH, async () => {
        const swarm = this.#node.requireActive();
        await this.#sample(swarm);
        return json(await this.#ownLoad(swarm));
      }),
    ];
  }

  /** The answer of `/healthz`, which needs no login. */
  health(): { readonly ok: boolean; readonly detail: object } {
    const { state, error } = this.#node.describe();
    const shown = error !== '' && { error: publicNodeError(error, this.#node.failure?.cause) };
    return { ok: this.#node.health().ok, detail: { state, ...shown } };
  }

  /** @param isAdministrator The client has access to the whole API. */
  async view(query: URLSearchParams, isAdministrator: boolean): Promise<Page> {
    const { inactivePage, viewPage } = await import('./views.ts');
    const known = this.#node.active;
    const [overview] = await Promise.all([
      // The key keeps whole errors from clients without a login, and the answers of one swarm from the next.
      this.#recentOverviews.get(
        `${isAdministrator} ${known?.identity.nodeId}`,
        OVERVIEW_FRESH_MS_PER_NODE * (known?.assignments.nodes.length ?? 0),
        () => this.#overviews.get(isAdministrator ? undefined : publicReason),
      ),
      known && this.#sample(known),
    ]);
    const swarm = this.#node.active;
    if (swarm === undefined || overview.state !== 'active') return inactivePage(overview);
    const names = new Map(overview.nodes.map(({ id, name }) => [id, name]));
    return viewPage(query.get('view') ?? 'overview', query.get('filter') ?? '', {
      swarm,
      overview,
      timeline: this.#timeline(),
      events: this.#events,
      isAdministrator,
      nowMs: Date.now(),
      nameOf: (id = '') => names.get(id) ?? id,
      loadOf: (node) => this.#loadOf(swarm, node),
      flows: () => this.#flowsOf(swarm),
      flowEvaluator: async () => (await this.#loadFlowViews()).createEvaluator(swarm.assignments),
      ...(isAdministrator && { logOf: (task) => this.#logOf(swarm, task) }),
    });
  }

  async #sample(swarm: SwarmParts): Promise<void> {
    await swarm.data.refreshCounters();
    this.#history.add(takePageSample(swarm));
  }

  #timeline() {
    return { ...this.#history.read(performance.now()), atMs: Date.now() };
  }

  async #ownLoad({ tasks }: SwarmParts): Promise<NodeUsageView> {
    return { usage: await tasks?.usage.sample(), timeline: this.#timeline() };
  }

  async #loadOf(swarm: SwarmParts, { id, answer }: NodeOverview) {
    if (id === swarm.identity.nodeId) return this.#ownLoad(swarm);
    if (answer !== 'full') return undefined;
    const { askLoad } = await import('./remote.ts');
    return this.#loads.get(id, LOAD_FRESH_MS, () => askLoad(this.#nodes.upstream(id)));
  }

  async #flowsOf(swarm: SwarmParts): Promise<SwarmFlows> {
    const { gatherFlows } = await this.#loadFlowViews();
    const freshMs = FLOWS_FRESH_MS + OVERVIEW_FRESH_MS_PER_NODE * swarm.assignments.nodes.length;
    const query = new URLSearchParams({ open: 'true' });
    const gather = () => gatherFlows(swarm, this.#nodes, query, { sparesMetered: true });
    return this.#flows.get(swarm.identity.nodeId, freshMs, gather);
  }

  async #logOf({ peers }: SwarmParts, task: TaskObject): Promise<readonly string[] | Error> {
    const { readLogEnd } = await import('./remote.ts');
    const freshMs = LOG_FRESH_MS[task.status.state === 'running' ? 'running' : 'ended'];
    return this.#logs.get(task.id, freshMs, () => readLogEnd(peers, task));
  }
}

/** Only the ports with the most flows have a history. */
const RECORDED_PORTS_MAX = 16;

/** The names of series are also read by the managers of other versions. */
const portSeries = (kind: 'flows' | 'failures', port: string, service: string) =>
  `${kind} ${port} ${service}`;

/** Reads what the page plots. The counters of packets and ports are those of the last `DataClient.refresh`. */
function takePageSample(swarm: SwarmView<'dataplane' | 'ingress' | 'paths'>): HistorySample {
  const { cpuCount, cpuMs } = parseCpuTime(readFileSync('/proc/stat', 'utf8'));
  const { rxBytes, txBytes } = swarm.dataplane.counters.totals;
  // The rate of `processor` is a percentage of all cores.
  const counters = new Map(Object.entries({ processor: cpuMs / cpuCount / 10, rxBytes, txBytes }));
  const ports = swarm.ingress.stats().ports.toSorted((a, b) => b.accepted - a.accepted);
  for (const port of ports.slice(0, RECORDED_PORTS_MAX)) {
    counters.set(portSeries('flows', port.key, port.serviceName), port.accepted);
    counters.set(portSeries('failures', port.key, port.serviceName), reportPort(port).failures);
  }
  const gauges = {
    memory: Math.round(1000 * (1 - freemem() / totalmem())) / 10,
    ...swarm.paths.worst(),
  };
  return { atMs: performance.now(), counters, gauges: new Map(Object.entries(gauges)) };
}

/** A node carries overlay traffic only for published ports and for its own endpoints. */
export function mayHaveTraffic({ assignments, attachments }: SwarmView<'attachments'>): boolean {
  return (
    assignments.services.some(({ ports }) => ports.length > 0) ||
    attachments.list().some(({ assigned }) => assigned?.purpose !== 'ingress')
  );
}
