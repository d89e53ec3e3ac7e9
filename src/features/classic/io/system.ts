import type { ServerResponse } from 'node:http';
import { olderApiVersion } from '../../../api/core/version.ts';
import { json } from '../../../api/io/call.ts';
import { EventWriter } from '../../../api/io/event-writer.ts';
import { linesOf, requestStream } from '../../../api/io/upstream.ts';
import { withApiVersions } from '../../../api/wire/engine-json.ts';
import {
  asList,
  asNumber,
  asObject,
  asText,
  type JsonValue,
} from '../../../api/wire/json-values.ts';
import { API_VERSION_COMMON } from '../../../api/wire/system-json.ts';
import { formatTimeMs } from '../../../api/wire/time.ts';
import { attempt } from '../../../base/attempt.ts';
import { sumOf } from '../../../base/collections.ts';
import { onAbort } from '../../../base/io/abort-with.ts';
import type { ClassicStrategy } from '../../../model/classic.ts';
import { clusterInfo, systemStatus } from '../core/info.ts';
import { clusterEvent, type ListOrigin } from '../wire/lists.ts';
import type { ClassicCluster } from './cluster.ts';
import { type ClassicRoute, classicRoute, PRUNE_MS_MAX, withQuery } from './route.ts';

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
      const shown = withApiVersions(
        { ...version, Version: name, Components: components },
        olderApiVersion(asText(version['ApiVersion']), API_VERSION_COMMON),
        asText(version['MinAPIVersion']),
      );
      return json(shown, answer.status);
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
  const size = sumOf(usages, (one) => asNumber(one['LayersSize']));
  return { LayersSize: size, ...Object.fromEntries(lists) };
}

/** Interval at which new and recovered nodes are connected. */
const CONNECT_INTERVAL_MS = 2_000;

/**
 * Streams the events of all nodes, with each node's name added.
 *
 * @param path Path and query of the request to each node.
 */
export function followCluster(
  cluster: ClassicCluster,
  path: string,
  response: ServerResponse,
  signal: AbortSignal,
): void {
  const isBounded = /[?&]until=[^&]/.test(path);
  const streams = new Map<string, Promise<void>>();
  response.writeHead(200, { 'Content-Type': 'application/json' });
  // The CLI waits for the response head.
  response.flushHeaders();
  const writer = new EventWriter(response);
  const write = (line: string) => writer.write(`${line}\n`);
  const connect = () => {
    // If this node is no longer a manager, open streams continue.
    for (const member of attempt(() => cluster.members()) ?? []) {
      if (member.problem !== undefined || streams.has(member.id)) continue;
      const done = follow(cluster, member, path, write, signal).finally(() => {
        // With `until`, each node is queried once.
        if (!isBounded) streams.delete(member.id);
      });
      streams.set(member.id, done);
    }
  };
  connect();
  const timer = isBounded ? undefined : setInterval(connect, CONNECT_INTERVAL_MS);
  const end = () => writer.end();
  onAbort(signal, () => {
    clearInterval(timer);
    end();
  });
  if (isBounded) void Promise.all(streams.values()).then(end);
}

/** Never rejects. */
async function follow(
  cluster: ClassicCluster,
  origin: ListOrigin,
  path: string,
  write: (line: string) => void,
  signal: AbortSignal,
): Promise<void> {
  try {
    const isSelf = origin.id === cluster.backend.self;
    const answer = await requestStream(cluster.upstream(origin.id), { path }, signal);
    if (answer.statusCode !== 200) return void answer.destroy();
    for await (const line of linesOf(answer)) {
      const event = clusterEvent(line, origin);
      if (event !== undefined) write(event);
      else if (isSelf) write(line);
    }
  } catch {
    // The node is unreachable, or the client has disconnected.
  }
}
