import { json } from '../../../api/io/call.js';
import { asList, asNumber, asObject, type JsonValue } from '../../../api/wire/json-values.js';
import { formatTimeMs } from '../../../api/wire/time.js';
import { clusterInfo, systemStatus } from '../core/info.js';
import type { ClassicStrategy } from '../core/scheduler.js';
import type { ClassicCluster } from './cluster.js';
import { followCluster } from './events.js';
import { type ClassicRoute, classicRoute, PRUNE_MS_MAX, withQuery } from './route.js';

/** `/info`, `/version`, `/events` and `/system/df` of the cluster. */
export function classicSystemRoutes(
  cluster: ClassicCluster,
  strategy: ClassicStrategy,
): ClassicRoute[] {
  return [
    classicRoute('GET', /^\/info$/, async () => {
      const facts = cluster.backend.facts();
      const nodes = await cluster.refresh();
      const rows = systemStatus(nodes, strategy);
      return json(clusterInfo(nodes, rows, { ...facts, time: formatTimeMs(Date.now()) }));
    }),
    classicRoute('GET', /^\/version$/, async () => {
      const answer = await cluster.request(cluster.backend.self, { path: '/version' });
      const version = asObject(answer.json);
      const name = cluster.backend.facts().version;
      const [first, ...rest] = asList(version['Components']).map(asObject);
      const components = [{ ...first, Version: name }, ...rest];
      return json({ ...version, Version: name, Components: components }, answer.status);
    }),
    classicRoute('GET', /^\/events$/, async ({ query }) => ({
      kind: 'stream',
      open: (response, closing) =>
        followCluster(cluster, withQuery('/events', query), response, closing),
    })),
    classicRoute('GET', /^\/system\/df$/, async ({ query }) => {
      const path = withQuery('/system/df', query);
      const answers = await cluster.requestAll({ path }, PRUNE_MS_MAX);
      const usages = answers.filter(({ status }) => status === 200);
      return json(usageOf(usages.map((one) => asObject(one.json))));
    }),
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
