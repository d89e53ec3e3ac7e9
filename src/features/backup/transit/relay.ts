/** The untrusted node's side: gives restic a loopback address that leads through the tunnel to a transit repository. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { forward, type SwarmNodes } from '../../../api/index.ts';
import { defer } from '../../../base/defer.ts';
import { parseTransit, type RepositoryAccess } from '../../../model/backup/settings.ts';

const CONNECTIONS_MAX = 64;

/** Runs `work` with an access that restic understands. That to an ordinary repository is passed on unchanged. */
export async function withRelay<Result>(
  nodes: Pick<SwarmNodes, 'upstream'>,
  access: RepositoryAccess,
  work: (access: RepositoryAccess) => Promise<Result>,
): Promise<Result> {
  const transit = parseTransit(access.repository);
  if (transit === undefined) return work(access);
  const manager = nodes.upstream(transit.managerId);
  const server = createServer({ requestTimeout: 0, keepAliveTimeout: 0 }, (request, response) => {
    // The id is random, and other local users do not know it. The manager checks it.
    const [, id = '', ...rest] = (request.url ?? '').split('/');
    request.url = `/shoal/v1/backup/transit?${new URLSearchParams({ id, path: rest.join('/') })}`;
    // restic sends HEAD only for small files. The response still omits the body.
    if (request.method === 'HEAD') request.method = 'GET';
    forward(manager, request, response).catch(() => response.destroy());
  });
  server.maxConnections = CONNECTIONS_MAX;
  await once(server.listen(0, '127.0.0.1'), 'listening');
  using _server = defer(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  return await work({ ...access, repository: `rest:http://127.0.0.1:${port}/${transit.id}/` });
}
