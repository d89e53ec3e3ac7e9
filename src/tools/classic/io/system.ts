import { json } from '../../../api/io/call.js';
import { requestJson } from '../../../api/io/upstream.js';
import { asList, asNumber, asObject, type JsonValue } from '../../../api/wire/json-values.js';
import { formatTimeMs } from '../../../api/wire/time.js';
import { clusterInfo, systemStatus } from '../core/info.js';
import type { ClassicStrategy } from '../core/scheduler.js';
import type { ClassicBackend } from './backend.js';
import type { ClassicCluster } from './cluster.js';
import { followCluster } from './events.js';
import { type ClassicRoute, PRUNE_MS_MAX, withQuery } from './route.js';

/** `/info`, `/version`, `/events` and `/system/df` of the cluster. */
export function classicSystemRoutes(
  cluster: ClassicCluster,
  backend: ClassicBackend,
  strategy: ClassicStrategy,
): ClassicRoute[] {
  return [
    {
      methods: ['GET'],
      path: /^\/info$/,
      handle: async () => {
        const { role, ...facts } = backend.facts();
        const nodes = await cluster.refresh();
        const rows = systemStatus(nodes, strategy, role);
        return json(clusterInfo(nodes, rows, { ...facts, time: formatTimeMs(Date.now()) }));
      },
    },
    {
      methods: ['GET'],
      path: /^\/version$/,
      handle: async () => {
        const answer = await requestJson(cluster.upstream(cluster.self), { path: '/version' });
        const version = asObject(answer.json);
        const name = backend.facts().version;
        const [first, ...rest] = asList(version['Components']).map(asObject);
        const components = [{ ...first, Version: name }, ...rest];
        return json({ ...version, Version: name, Components: components }, answer.status);
      },
    },
    {
      methods: ['GET'],
      path: /^\/events$/,
      handle: async ({ query }) => ({
        kind: 'stream',
        open: (response, closing) =>
          followCluster(cluster, withQuery('/events', query), response, closing),
      }),
    },
    {
      methods: ['GET'],
      path: /^\/system\/df$/,
      handle: async ({ query }) => {
        const path = withQuery('/system/df', query);
        const answers = await cluster.requestAll({ path }, PRUNE_MS_MAX);
        const usages = answers.filter(({ status }) => status === 200);
        return json(usageOf(usages.map((one) => asObject(one.json))));
      },
    },
  ];
}

function usageOf(usages: readonly JsonValue[]): JsonValue {
  const lists = ['Images', 'Containers', 'Volumes', 'BuildCache'].map((key) => [
    key,
    usages.flatMap((one) => asList(one[key])),
  ]);
  const size = usages.reduce((sum, one) => sum + asNumber(one['LayersSize']), 0);
  return { LayersSize: size, ...Object.fromEntries(lists) };
}
