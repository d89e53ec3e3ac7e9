import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import t from 'tap';
import { EngineClient } from '../../../src/runtime/engine/io/engine-client.ts';
import { temporaryFolder } from '../../api/harness.ts';

t.test('a request reaches the engine once, although it closes idle connections', async (t) => {
  const seen: string[] = [];
  const server = createServer((request, response) => {
    const name = request.url?.split('/').at(-1) ?? '';
    seen.push(name);
    request.resume().on('end', () => (name === 'crash' ? response.destroy() : response.end('ok')));
  });
  const socket = join(temporaryFolder(t), 'engine.sock');
  await once(server.listen(socket), 'listening');
  const client = new EngineClient(socket);
  t.teardown(() => {
    client.close();
    server.close();
  });
  const leaveIdle = async () => {
    await client.act({ path: '/info' });
    await nextTurn();
    seen.length = 0;
  };

  for (const call of [
    { path: '/logs' },
    { path: '/create', method: 'POST', json: {} },
    { path: '/load', method: 'POST', chunks: Readable.from([Buffer.from('tar')]) },
  ] as const) {
    await leaveIdle();
    server.closeAllConnections();
    t.equal(await client.act(call), 'ok');
    t.strictSame(seen, [call.path.slice(1)]);
  }

  await leaveIdle();
  await t.rejects(client.act({ path: '/crash', method: 'POST' }), /cannot be reached/);
  t.strictSame(seen, ['crash'], 'a change that the engine has read is not repeated');
});
