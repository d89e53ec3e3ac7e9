import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import type { Test } from 'tap';
import { peerUpstream } from '../../../../src/agent/peers/peer-upstream.ts';
import { serveTransit } from '../../../../src/features/backup/transit/server.ts';

/** Serves the transit route on loopback. Every request counts as one from the node `shop`. */
export async function startManager(t: Test) {
  /** Uploads above `keptBytesMax` are confirmed but dropped, as if the node had left them out. */
  const link = { uploadedBytes: 0, keptBytesMax: Infinity };
  const server = createServer((request, response) => {
    const bytes = Number(request.headers['content-length'] ?? 0);
    link.uploadedBytes += bytes;
    if (bytes > link.keptBytesMax) request.resume().on('end', () => response.end());
    else
      void serveTransit('shop', new URLSearchParams(request.url?.split('?')[1]), request, response);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  const nodes = {
    upstream: (id: string) => peerUpstream(id, '', async () => connect(port, '127.0.0.1')),
  };
  return { port, link, nodes };
}
