import { CONTAINER_FILTERS, type Filters, parseFilters } from '../core/filters.ts';
import { flagOf } from '../core/parameters.ts';
import { selectHostContainers } from '../core/selection.ts';
import { withoutSandboxes } from '../wire/engine-json.ts';
import { apiNotFound } from '../wire/errors.ts';
import { hostContainerJson } from '../wire/host-container-json.ts';
import { asNumber, asObject } from '../wire/json-values.ts';
import { type Call, json, type Reply, withParameters } from './call.ts';
import type { HostRoutes } from './host-routes.ts';
import type { OverlayContainers } from './overlay-containers.ts';
import { requestJson, type Upstream } from './upstream.ts';

interface Sources {
  readonly engine: Upstream | undefined;
  readonly overlays: OverlayContainers | undefined;
  readonly host: HostRoutes | undefined;
}

/** `GET /containers/json`: the engine's containers and the host runtime's tasks in one list, newest first. */
export async function listContainers(call: Call, sources: Sources): Promise<Reply> {
  const { engine, overlays, host } = sources;
  const limit = Math.max(0, Math.trunc(Number(call.query.get('limit')) || 0));
  const tasks = (await host?.all()) ?? [];
  const own = host === undefined ? undefined : await ownFilters(call, sources);
  const { status, json: listed } =
    engine === undefined
      ? { status: 200, json: [] }
      : await listEngine(withQuery(call, limit, own?.engineFilters), engine, overlays);
  if (status !== 200) return json(listed, status);
  const isAll = limit > 0 || flagOf(call.query, 'all');
  const selected = own === undefined ? [] : selectHostContainers(tasks, own.filters, isAll);
  const containers = [
    ...withoutSandboxes(listed).filter((one) => own?.isBetween(createdMs(one)) ?? true),
    ...selected
      .filter(({ createdAtMs }) => own?.isTaskBetween(createdAtMs))
      .map((task) => hostContainerJson(task, call.nowMs)),
  ].sort((a, b) => createdMs(b) - createdMs(a));
  return json(limit > 0 ? containers.slice(0, limit) : containers);
}

const createdMs = (listed: unknown) => asNumber(asObject(listed)['Created']) * 1000;

const listEngine = (call: Call, engine: Upstream, overlays: OverlayContainers | undefined) =>
  overlays?.list(call, engine) ?? requestJson(engine, { path: call.url });

/** With a limit, Docker lists containers in all states. The limit applies to the whole list, without sandboxes. */
function withQuery(call: Call, limit: number, filters: Filters | undefined): Call {
  if (limit === 0 && filters === undefined) return call;
  return withParameters(call, {
    ...(limit > 0 && { limit: undefined, all: '1' }),
    ...(filters && { filters: JSON.stringify(Object.fromEntries(filters)) }),
  });
}

/**
 * The engine does not know tasks, so the filters `before` and `since` are applied here if they name one.
 *
 * @throws ApiError API_BAD_REQUEST, API_NOT_FOUND
 */
async function ownFilters(call: Call, { engine, host }: Sources) {
  const filters = parseFilters(call.query.get('filters'), CONTAINER_FILTERS);
  const engineFilters = new Map(filters);
  const task = { before: Number.POSITIVE_INFINITY, since: Number.NEGATIVE_INFINITY };
  const any = { ...task };
  for (const key of ['before', 'since'] as const) {
    const ref = filters.get(key)?.at(-1);
    if (ref === undefined) continue;
    const named = await host?.find(ref);
    const created = named?.createdAtMs ?? (await createdInEngine(engine, ref));
    task[key] = created;
    if (named === undefined) continue;
    any[key] = created;
    engineFilters.delete(key);
  }
  const isWithin = (atMs: number, { before, since }: typeof any) => atMs < before && atMs > since;
  return {
    filters,
    engineFilters: engineFilters.size === filters.size ? undefined : engineFilters,
    isTaskBetween: (atMs: number) => isWithin(atMs, task),
    isBetween: (atMs: number) => isWithin(atMs, any),
  };
}

async function createdInEngine(engine: Upstream | undefined, ref: string): Promise<number> {
  const path = `/containers/${encodeURIComponent(ref)}/json`;
  const answer = engine && (await requestJson(engine, { path }));
  if (answer?.status === 200) return Date.parse(String(asObject(answer.json)['Created']));
  throw apiNotFound(`No such container: ${ref}`);
}
