import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import t from 'tap';
import { FreePorts } from '../../../src/runtime/io/free-ports.ts';
import { freePort } from '../../support/free-port.ts';

t.test('skips ports that are open, allocated or reserved by the caller', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const none = { message: `no free tcp port found on this node between ${port} and ${port}` };
  await t.rejects(new FreePorts().take('tcp', new Set(), port, port), none);
  const socket = createSocket('udp4');
  t.teardown(() => socket.close());
  socket.bind(0, '127.0.0.1');
  await once(socket, 'listening');
  const udp = socket.address().port;
  await t.rejects(new FreePorts().take('udp', new Set(), udp, udp), {
    message: /no free udp port/,
  });

  const ports = new FreePorts();
  t.ok((await ports.take('tcp', new Set())) >= 32_768, 'an ephemeral port by default');
  const allocated = await freePort();
  t.equal(await ports.take('tcp', new Set(), allocated, allocated), allocated);
  await t.rejects(ports.take('tcp', new Set(), allocated, allocated), {
    message: /no free tcp port/,
  });
  const taken = new Set([`tcp/${allocated}`]);
  await t.rejects(new FreePorts().take('tcp', taken, allocated, allocated), { message: /no free/ });
  t.equal(await new FreePorts().take('tcp', new Set(), allocated, allocated), allocated);
});
