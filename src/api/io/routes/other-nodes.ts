import type { IncomingMessage, ServerResponse } from 'node:http';
import { resolve } from '../../core/references.js';
import { ApiError, apiNotFound } from '../../wire/errors.js';
import { json, plainRoute, type Route } from '../call.js';
import { forward, type Upstream } from '../upstream.js';
import { SHOAL_PREFIX } from './shoal.js';

/** Set by the receiving end of a tunnel: id and role of the authenticated node that sent the request. */
export const PEER_HEADER = 'shoal-peer';
export const PEER_ROLE_HEADER = 'shoal-peer-role';

export interface SwarmNodes {
  /** Known to workers too, and without a quorum. @throws SwarmError outside a swarm. */
  list(): readonly { readonly id: string; readonly hostname: string; readonly isSelf: boolean }[];
  upstream(nodeId: string): Upstream;
}

/** `/shoal/v1/nodes/NODE/REST` is `/shoal/v1/REST` on that node, which may be this one. */
export function otherNodeRoutes(
  nodes: SwarmNodes,
  serveHere: (request: IncomingMessage, response: ServerResponse) => void,
): Route[] {
  const forwarding = (['GET', 'POST', 'DELETE'] as const).map(
    (method): Route => ({
      method,
      path: '/shoal/v1/nodes/:node/*',
      handle(call) {
        const node = resolve('node', call.param('node'), nodes.list(), ({ hostname }) => [
          hostname,
        ]);
        const rest = /^[^?]*?\/shoal\/v1\/nodes\/[^/]+\/(?!nodes\/)(.*)$/s.exec(call.url)?.[1];
        if (rest === undefined) throw apiNotFound('page not found');
        return {
          kind: 'raw',
          async serve(request, response) {
            request.url = SHOAL_PREFIX + rest;
            if (node.isSelf) return serveHere(request, response);
            const upstream = { ...nodes.upstream(node.id), name: `node ${node.hostname}` };
            await forward(upstream, request, response);
          },
        };
      },
    }),
  );
  return [plainRoute('GET', '/shoal/v1/nodes', () => json(nodes.list())), ...forwarding];
}

/** @throws ApiError API_FORBIDDEN if another node sent the request and the route does not admit it. */
export function authorizePeerCall({ peers }: Route, { headers }: IncomingMessage): void {
  if (headers[PEER_HEADER] === undefined || peers === 'members') return;
  if (peers === 'managers' && headers[PEER_ROLE_HEADER] === 'manager') return;
  throw new ApiError(
    { code: 'API_FORBIDDEN' },
    peers === undefined
      ? 'other nodes are not allowed to do this: run the command on that node'
      : 'only managers are allowed to do this: run the command on a manager',
  );
}
