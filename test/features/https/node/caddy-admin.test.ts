import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import t from 'tap';
import { loadCaddyConfig } from '../../../../src/features/https/node/caddy-admin.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';

t.test('a refusal above the limit keeps a text', async (t) => {
  const folder = makeTempDir('shoal-admin-');
  const socket = join(folder, 'admin.sock');
  const server = createServer((_request, response) => response.writeHead(400).end('x'.repeat(1e5)));
  await once(server.listen(socket), 'listening');
  t.teardown(() => {
    server.close();
    rmSync(folder, { recursive: true });
  });
  t.strictSame(await loadCaddyConfig(socket, '{}'), { kind: 'refused', error: 'x'.repeat(300) });
});
