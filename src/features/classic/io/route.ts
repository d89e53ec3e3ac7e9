import type { IncomingMessage, ServerResponse } from 'node:http';
import { json, type Reply } from '../../../api/io/call.ts';
import { forward, type Upstream } from '../../../api/io/upstream.ts';
import { asList, asNumber, asObject } from '../../../api/wire/json-values.ts';
import { sumOf } from '../../../base/collections.ts';
import type { ClassicCluster } from './cluster.ts';

export interface ClassicCall {
  readonly request: IncomingMessage;
  /** The pattern's group `ref`, percent-decoded. */
  readonly ref: string;
  /** The pattern's group `verb`. */
  readonly verb: string;
  /** `/v1.45` or empty. */
  readonly version: string;
  readonly query: URLSearchParams;
  body(): Promise<unknown>;
  /** Aborts when the client disconnects. */
  readonly disconnected: AbortSignal;
}

export interface ClassicRoute {
  readonly methods: readonly string[];
  /** Matches the path without the version. Groups: `ref`, `verb`. */
  readonly path: RegExp;
  /** `undefined` if this node's own API should serve the request. */
  handle(call: ClassicCall): Promise<Reply | undefined>;
}

/** @param methods Separated by spaces. */
export function classicRoute(methods: string, path: RegExp, handle: ClassicRoute['handle']) {
  return { methods: methods.split(' '), path, handle };
}

export function withQuery(path: string, query: URLSearchParams): string {
  const text = query.toString();
  return text === '' ? path : `${path}?${text}`;
}

export const PRUNE_MS_MAX = 120_000;

/** Forwards the client's request to a node, with another path. */
export function forwardTo(upstream: Upstream, call: ClassicCall, path: string) {
  return {
    kind: 'raw' as const,
    serve: async (request: IncomingMessage, response: ServerResponse) => {
      request.url = call.version + withQuery(path, call.query);
      await forward(upstream, request, response);
    },
  };
}

/**
 * `POST /{objects}/prune` on all nodes, with the sum of their answers. It fails only if all nodes refuse.
 *
 * @param key Field of the answer with the deleted objects.
 */
export function pruneRoute(cluster: ClassicCluster, objects: string, key: string): ClassicRoute {
  return classicRoute('POST', new RegExp(`^/${objects}/prune$`), async ({ query }) => {
    const path = withQuery(`/${objects}/prune`, query);
    const answers = await cluster.requireAny({ method: 'POST', path }, PRUNE_MS_MAX);
    const good = answers.filter(({ status }) => status < 400).map((one) => asObject(one.json));
    const deleted = good.flatMap((one) => asList(one[key]));
    const space = sumOf(good, (one) => asNumber(one['SpaceReclaimed']));
    return json({ [key]: deleted.length === 0 ? null : deleted, SpaceReclaimed: space });
  });
}
