import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';

/** Serves a folder on loopback, and returns its address. As S3 does, the server reads a plus as a space. */
export async function serveFolder(t: { teardown(work: () => unknown): unknown }, folder: string) {
  const server = createServer(({ url = '' }, response) =>
    createReadStream(join(folder, decodeURIComponent(url.replaceAll('+', ' '))))
      .on('error', () => response.writeHead(404).end())
      .pipe(response),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
