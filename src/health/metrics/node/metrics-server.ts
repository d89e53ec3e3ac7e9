import { once } from 'node:events';
import { createServer } from 'node:http';
import { AcceptGuard } from '../../../base/io/accept-guard.ts';
import { portHolder } from '../../../base/io/port-holder.ts';
import type { ListenAddress } from '../../../base/ip-address.ts';
import { SwarmError } from '../../../model/swarm-error.ts';
import { isLocalRequest, servePage, VIEW_PATH, type ViewSource } from '../../page/index.ts';

export interface MetricsServerDependencies {
  readonly contentType: string;
  metrics(): Promise<string>;
  /** The response status is 200 if `ok`, else 503. */
  health(): { readonly ok: boolean; readonly detail: unknown };
  /** Without this, the server has no status page. */
  readonly view?: ViewSource;
}

const CONNECTIONS_MAX = 64;
const REQUEST_TIMEOUT_MS = 10_000;

/**
 * Serves `/metrics` and `/healthz` over plain HTTP, and the status page to clients on this host.
 *
 * @throws SwarmError SWARM_PORT_TAKEN
 */
export async function serveMetrics(config: ListenAddress, dependencies: MetricsServerDependencies) {
  const server = createServer((request, response) => {
    const path = (request.url ?? '').split('?')[0];
    if (request.method !== 'GET' && request.method !== 'HEAD') {
      response.writeHead(405).end();
    } else if (path === '/healthz') {
      const { ok, detail } = dependencies.health();
      response.writeHead(ok ? 200 : 503, { 'Content-Type': 'application/json' });
      response.end(`${JSON.stringify(detail)}\n`);
    } else if (path === '/metrics') {
      dependencies.metrics().then(
        (text) => response.writeHead(200, { 'Content-Type': dependencies.contentType }).end(text),
        () => response.writeHead(500).end(),
      );
    } else if (dependencies.view === undefined || (path !== '/' && path !== VIEW_PATH)) {
      response.writeHead(404).end();
    } else if (isLocalRequest(request)) {
      void servePage(request.url ?? '', response, dependencies.view);
    } else {
      response
        .writeHead(403)
        .end("The status page is served only on loopback: use 'shoal ui' or --tls-address.\n");
    }
  });
  const guard = new AcceptGuard({ total: CONNECTIONS_MAX });
  server.on('connection', (socket) => guard.admit(socket));
  server.requestTimeout = REQUEST_TIMEOUT_MS;
  const { port, host } = config;
  await once(server.listen(port, host), 'listening').catch((error) => {
    if (error.code === 'EADDRNOTAVAIL')
      throw new SwarmError(
        { code: 'SWARM_BAD_ADDRESS', kind: 'listen' },
        `this host does not have the metrics address ${host}: choose another with --metrics-address, or none`,
      );
    if (error.code !== 'EADDRINUSE') throw error;
    const by = portHolder('tcp', port);
    throw new SwarmError(
      { code: 'SWARM_PORT_TAKEN', port, protocol: 'tcp', by },
      `the metrics port ${port}/tcp is in use by ${by}: choose another with --metrics-address, or none`,
    );
  });
  // A failed accept must not end the agent.
  server.on('error', () => {});
  return {
    async close(): Promise<void> {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}
