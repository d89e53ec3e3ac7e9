import { once } from 'node:events';
import { connect } from 'node:net';
import { Duplex } from 'node:stream';
import t from 'tap';
import { createAuthority } from '../../../src/control/identity/index.ts';
import { Channel } from '../../../src/control/transport/channel.ts';
import { connectTls } from '../../../src/control/transport/connect.ts';
import { Listener } from '../../../src/control/transport/listener.ts';
import { ALPN_CA } from '../../../src/control/wire/protocol.ts';
import { SILENT } from '../../support/storage-model.ts';
import { until } from '../../support/until.ts';
import { HOST, issueIdentity } from '../identity/world.ts';
import { nodeId } from '../support.ts';

const WAIT = { timeoutMs: 20_000, pollMs: 5 };

t.test('unfinished handshakes are limited per address, and release their slots', async (t) => {
  const identity = await issueIdentity(await createAuthority(Date.now()), nodeId('a'), 'manager');
  const listener = await Listener.open({
    ...identity,
    listen: { address: HOST, port: 0 },
    log: SILENT,
    protocols: [ALPN_CA],
    onSocket: (socket) => socket.on('error', () => {}).end('welcome'),
  });
  t.teardown(() => listener.close());
  const { port } = listener;
  const silent = [...Array<string>(130).fill(HOST), '127.0.0.2'].map((localAddress) =>
    connect({ host: HOST, port, localAddress }).on('error', () => {}),
  );
  await until('all connections have arrived', WAIT, () => {
    const { handshakes, overflows } = listener.stats();
    return handshakes + overflows === silent.length;
  });
  t.has(listener.stats(), { handshakes: 129, overflows: 2 }, 'another address is unaffected');

  for (const socket of silent) socket.destroy();
  await until('the slots are free', WAIT, () => listener.stats().handshakes === 0);
  const client = await connectTls({
    remote: { address: HOST, port },
    alpn: ALPN_CA,
    timeoutMs: 20_000,
  });
  t.equal(String(await once(client, 'data')), 'welcome');
  client.destroy();
});

t.test('a channel drops a peer that leaves more than 16 MiB unread', async (t) => {
  const frame = Buffer.alloc(2 ** 20);
  const send = (isReading: boolean) => {
    const stream = new Duplex({
      read() {},
      write: (_chunk, _encoding, done) => isReading && done(),
    });
    const channel = new Channel(stream, { onMessage() {}, onClose() {} });
    let sent = 0;
    while (sent < 40 && channel.sendFrame(frame)) sent++;
    return { sent, isDropped: stream.destroyed };
  };
  t.strictSame(send(true), { sent: 40, isDropped: false });
  t.strictSame(send(false), { sent: 17, isDropped: true });
});
