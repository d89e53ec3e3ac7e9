import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { resetSocket } from '../../src/base/io/reset-socket.ts';

const nextTick = () => new Promise((resolve) => process.nextTick(resolve));

t.test('a reset closes the socket at each stage of its shutdown', async (t) => {
  const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }).listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  // The peer does not read, so the largest write never completes.
  for (const bytes of [0, 1, 32 << 20])
    for (const wait of [undefined, nextTick, setImmediate]) {
      const accepted = once(server, 'connection');
      const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
      await once(socket, 'connect');
      const [peer] = (await accepted) as [Socket];
      if (bytes > 0) socket.write(Buffer.alloc(bytes));
      socket.end();
      if (wait !== undefined) await wait();
      resetSocket(socket);
      resetSocket(socket);
      await t.resolves(once(socket, 'close'), `${bytes} bytes, ${wait?.name ?? 'at once'}`);
      peer.destroy();
    }
});
