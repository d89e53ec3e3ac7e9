import type { IncomingMessage, ServerResponse } from 'node:http';
import { resolve } from '../../core/references.ts';
import { apiNotFound } from '../../wire/errors.ts';
import { type Call, json, plainRoute, type Reply, type Route } from '../call.ts';
import { forward, type Upstream } from '../upstream.ts';
import { SHOAL_PREFIX } from './shoal.ts';

/** Set by the receiving end of a tunnel: id and role of the authenticated node that sent the request. */
export const PEER_HEADER = 'shoal-peer';
export const PEER_ROLE_HEADER = 'shoal-peer-role';

export interface SwarmNodes {
  /** Known to workers too, and without a quorum. @throws SwarmError outside a swarm. */
  list(): readonly { readonly id: string; readonly hostname: string; readonly isSelf: boolean }[];
  /** @param user `client` for a request that lasts as long as a client of the API wants. */
  upstream(nodeId: string, user?: 'agent' | 'client'): Upstream;
}

export const OTHER_NODE_PATH = '/shoal/v1/nodes/:node/*';

/** @throws ApiError API_NOT_FOUND for a second hop. */
export function urlOnOtherNode(url: string): string {
  const rest = /^[^?]*?\/shoal\/v1\/nodes\/[^/]+\/(?!nodes\/)(.*)$/s.exec(url)?.[1];
  if (rest === undefined) throw apiNotFound('page not found');
  return SHOAL_PREFIX + rest;
}

/** `/shoal/v1/nodes/NODE/REST` is `/shoal/v1/REST` on that node, which may be this one. */
export function otherNodeRoutes(
  nodes: SwarmNodes,
  serveHere: (request: IncomingMessage, response: ServerResponse) => void,
): Route[] {
  function handle(call: Call): Reply {
    const node = resolve('node', call.param('node'), nodes.list(), ({ hostname }) => [hostname]);
    const url = urlOnOtherNode(call.url);
    return {
      kind: 'raw',
      async serve(request, response) {
        request.url = url;
        if (node.isSelf) return serveHere(request, response);
        const upstream = { ...nodes.upstream(node.id, 'client'), name: `node ${node.hostname}` };
        await forward(upstream, request, response);
      },
    };
  }
  return [
    plainRoute('GET', '/shoal/v1/nodes', () => json(nodes.list())),
    ...(['GET', 'POST', 'DELETE'] as const).map((method) =>
      plainRoute(method, OTHER_NODE_PATH, handle),
    ),
  ];
}
