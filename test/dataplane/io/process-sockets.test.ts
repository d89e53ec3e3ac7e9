import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { createServer } from 'node:net';
import t from 'tap';
import { listeningSockets } from '../../../src/dataplane/io/index.ts';

async function listen() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close());
  return Reflect.get(server, '_handle').fd;
}

t.test('listeners are found before, between and after many other descriptors', async (t) => {
  const listeners = [await listen()];
  for (const count of [127, 128, 300]) {
    const files = Array.from({ length: count }, () => openSync('/dev/null', 'r'));
    for (const fd of files) t.teardown(() => closeSync(fd));
    listeners.push(await listen());
  }
  t.strictSame(new Set(await listeningSockets()), new Set(listeners));
});
