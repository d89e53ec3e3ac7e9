import { type Filters, parseFilters } from '../../../api/core/filters.ts';
import { flagOf } from '../../../api/core/parameters.ts';
import { json, type Reply } from '../../../api/io/call.ts';
import {
  asList,
  asNumber,
  asObject,
  asText,
  type JsonValue,
} from '../../../api/wire/json-values.ts';
import { splitNodeName } from '../core/node.ts';
import { byCreation, clusterContainer, clusterInspect, withNamesFor } from '../wire/lists.ts';
import type { ClassicCluster } from './cluster.ts';
import { type ContainerLocations, requireContainer } from './container-locations.ts';
import type { ClassicPlacer } from './placer.ts';
import { pullHeadersOf } from './pull.ts';
import type { Rescheduler } from './rescheduler.ts';
import {
  type ClassicCall,
  type ClassicRoute,
  classicRoute,
  forwardTo,
  pruneRoute,
  withQuery,
} from './route.ts';

/** Filters applied here; the engines apply the others. */
const CLUSTER_FILTERS = ['node', 'before', 'since', 'name'] as const;
const ENGINE_FILTERS = [
  ...['ancestor', 'exited', 'expose', 'health', 'id', 'isolation', 'is-task', 'label'],
  ...['network', 'publish', 'status', 'volume'],
];

/** Requests that may change a container's state or name. */
const CHANGES = new Set(['start', 'stop', 'restart', 'kill', 'pause', 'unpause', 'rename']);

export function containerRoutes(
  cluster: ClassicCluster,
  placer: ClassicPlacer,
  locations: ContainerLocations,
  rescheduler: Rescheduler,
): ClassicRoute[] {
  const forwardToNode = async (call: ClassicCall): Promise<Reply> => {
    const { nodeId, id } = await locations.ofContainer(call.ref);
    const tail = call.verb === '' ? '' : `/${call.verb}`;
    const passed = forwardTo(cluster.upstream(nodeId), call, `/containers/${id}${tail}`);
    const isUpdate = call.verb === 'update';
    if (!isUpdate && !CHANGES.has(call.verb)) return passed;
    return {
      kind: 'raw',
      serve: async (request, response) => {
        try {
          await passed.serve(request, response);
        } finally {
          if (isUpdate) cluster.markOutdated(nodeId, id);
          rescheduler.onContainerChange(id);
        }
      },
    };
  };
  return [
    classicRoute('GET', /^\/containers\/(?:json|ps)$/, async ({ query, request }) =>
      json(withNamesFor(request.headers['user-agent'] ?? '', await listContainers(cluster, query))),
    ),
    classicRoute('POST', /^\/containers\/create$/, async (call) => {
      const headers = pullHeadersOf(call.request);
      const made = await placer.create(await call.body(), call.query, headers, call.disconnected);
      const id = asText(asObject(made.json)['Id']);
      if (id !== '') locations.remember(id, made.nodeId);
      if (made.hasPolicy) rescheduler.refreshSoon();
      return json(made.json, made.status);
    }),
    pruneRoute(cluster, 'containers', 'ContainersDeleted'),
    classicRoute('GET', /^\/containers\/(?<ref>.+)\/json$/, async ({ ref, query }) => {
      const { nodeId, id } = await locations.ofContainer(ref);
      const path = withQuery(`/containers/${id}/json`, query);
      const answer = await cluster.request(nodeId, { path });
      const origin = cluster.origin(nodeId);
      if (answer.status !== 200 || origin === undefined) return json(answer.json, answer.status);
      return json(clusterInspect(answer.json, origin));
    }),
    classicRoute('POST', /^\/containers\/(?<ref>.+)\/exec$/, async ({ ref, body }) => {
      const { nodeId, id } = await locations.ofContainer(ref);
      const path = `/containers/${id}/exec`;
      const answer = await cluster.request(nodeId, { method: 'POST', path, json: await body() });
      const exec = asText(asObject(answer.json)['Id']);
      if (exec !== '') locations.remember(exec, nodeId);
      return json(answer.json, answer.status);
    }),
    classicRoute('POST', /^\/containers\/(?<ref>.+)\/(?<verb>rename)$/, async (call) => {
      const name = splitNodeName(call.query.get('name') ?? '', cluster.members()).name;
      placer.requireFreeName(name, await cluster.refresh());
      return forwardToNode(call);
    }),
    classicRoute('DELETE', /^\/containers\/(?<ref>.+)$/, forwardToNode),
    classicRoute(
      'GET HEAD POST PUT',
      /^\/containers\/(?<ref>.+)\/(?<verb>[a-z]+(?:\/ws)?)$/,
      forwardToNode,
    ),
    classicRoute('GET POST', /^\/exec\/(?<ref>[^/]+)\/(?<verb>[a-z]+)$/, async (call) => {
      const nodeId = locations.ofExec(call.ref);
      if (nodeId === undefined) return undefined;
      return forwardTo(cluster.upstream(nodeId), call, `/exec/${call.ref}/${call.verb}`);
    }),
    classicRoute('POST', /^\/commit$/, async (call) => {
      const { nodeId, id } = await locations.ofContainer(call.query.get('container') ?? '');
      call.query.set('container', id);
      return forwardTo(cluster.upstream(nodeId), call, '/commit');
    }),
  ];
}

async function listContainers(
  cluster: ClassicCluster,
  query: URLSearchParams,
): Promise<JsonValue[]> {
  const known = [...CLUSTER_FILTERS, ...ENGINE_FILTERS];
  const filters = parseFilters(query.get('filters'), known);
  const limit = Number(query.get('limit') ?? 0);
  const all = flagOf(query, 'all') || limit > 0;
  const engineQuery = new URLSearchParams(all ? { all: '1' } : {});
  if (flagOf(query, 'size')) engineQuery.set('size', '1');
  const engineFilters = filters
    .entries()
    .filter(([key]) => ENGINE_FILTERS.includes(key))
    .toArray();
  if (engineFilters.length > 0) engineQuery.set('filters', filtersText(engineFilters));
  const answers = await cluster.requireAny({ path: withQuery('/containers/json', engineQuery) });
  const lists = answers.filter(({ status }) => status === 200);
  const current = lists.flatMap(({ origin, json: list }) =>
    asList(list).map((one) => ({ node: origin.name, one: clusterContainer(one, origin) })),
  );
  const answered = new Set(lists.map(({ origin }) => origin.id));
  const unreachable = all && engineFilters.length === 0 ? cluster.lost(answered) : [];
  const lost = unreachable.map(({ origin, one }) => ({
    node: origin.name,
    one: { ...clusterContainer(one, origin), Status: 'Host Down' },
  }));
  const list = await applyClusterFilters(cluster, filters, [...current, ...lost]);
  list.sort(byCreation);
  return limit > 0 ? list.slice(0, limit) : list;
}

async function applyClusterFilters(
  cluster: ClassicCluster,
  filters: Filters,
  all: readonly { readonly node: string; readonly one: JsonValue }[],
): Promise<JsonValue[]> {
  const nodes = filters.get('node');
  const names = filters.get('name')?.map((text) => text.replace(/^\//, ''));
  let list = all
    .filter(({ node }) => nodes?.includes(node) ?? true)
    .filter(({ one }) => names?.some((text) => namesOf(one).some(nameMatcher(text))) ?? true)
    .map(({ one }) => one);
  for (const key of ['before', 'since'] as const) {
    const [ref] = filters.get(key) ?? [];
    if (ref === undefined) continue;
    const { container, node } = requireContainer(await cluster.refresh(), ref);
    const at = asNumber(node.list.find((one) => one['Id'] === container.id)?.['Created']);
    list = list.filter((one) => {
      if (one['Id'] === container.id) return false;
      const created = asNumber(one['Created']);
      return key === 'before' ? created <= at : created >= at;
    });
  }
  return list;
}

const namesOf = (one: JsonValue) =>
  (one['Names'] as readonly string[]).map((name) => name.slice(1));

/** Matches names by substring, with the anchors `^` and `$`. Docker accepts any regular expression. */
function nameMatcher(text: string): (name: string) => boolean {
  const anchored = /^\^?([\w./-]*)(\$?)$/.exec(text);
  if (anchored === null) return (name) => name.includes(text);
  const [, part = '', end] = anchored;
  const isStart = text.startsWith('^');
  return (name) => {
    // `^web$` matches the name without its node.
    const own = part.includes('/') ? name : name.slice(name.indexOf('/') + 1);
    if (isStart && end === '$') return own === part;
    if (isStart) return own.startsWith(part);
    return end === '$' ? own.endsWith(part) : name.includes(part);
  };
}

function filtersText(filters: readonly (readonly [string, readonly string[]])[]): string {
  const asSet = (values: readonly string[]) => Object.fromEntries(values.map((one) => [one, true]));
  return JSON.stringify(Object.fromEntries(filters.map(([key, values]) => [key, asSet(values)])));
}
