import { randomBytes } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import t from 'tap';
import { encodeControlFrame } from '../../../src/control/wire/frame.ts';
import { until } from '../../support/until.ts';
import { REGISTRATION } from '../support.ts';
import { HOST, MANAGER_WAIT, World } from './managers.ts';

t.test('garbage on the control port does not disturb others', async (t) => {
  await World.run({}, async (world) => {
    const { port } = world.manager.group.listener;
    const sockets: Socket[] = [];
    for (let i = 0; i < 150; i++) {
      const socket = connect(port, HOST);
      socket.on('error', () => {});
      socket.write(i % 3 === 0 ? 'GET / HTTP/1.1\r\n\r\n' : randomBytes(1 + i * 13));
      sockets.push(socket);
    }
    const options = { port, host: HOST, rejectUnauthorized: false, minVersion: 'TLSv1.3' as const };
    const garbage = [
      Buffer.from([0xff, 0xff, 0xff, 0xff]),
      Buffer.from([0, 0, 0, 3, 1, 2, 3]),
      randomBytes(5_000),
      encodeControlFrame({ kind: 'join', token: 'x'.repeat(300) }),
      encodeControlFrame({
        kind: 'renew',
        request: { publicKey: 'A'.repeat(44), proof: 'A'.repeat(88) },
      }),
    ];
    for (const ALPNProtocols of [['shoal-ca/1'], ['shoal-dispatch/1'], ['h2'], []]) {
      for (const bytes of garbage) {
        const socket = connectTls({ ...options, ALPNProtocols });
        socket.on('error', () => {});
        socket.on('data', () => {});
        socket.on('secureConnect', () => socket.write(bytes));
        sockets.push(socket);
      }
    }
    // The join must not wait for the garbage's handshakes to time out.
    const { session } = await world.worker(5_000);
    t.ok(session.connected, 'a node can join meanwhile');
    for (const socket of sockets) socket.destroy();
    await until(
      'all connections are closed',
      MANAGER_WAIT,
      () => world.manager.stats().listener.handshakes === 0,
    );
    const { listener } = world.manager.stats();
    t.ok(listener.failedHandshakes > 50, `${listener.failedHandshakes} failed handshakes`);
    t.ok(listener.strangers >= 1, `${listener.strangers} strangers`);
  });
});

t.test('an invalid message closes only the session of its sender', async (t) => {
  await World.run({}, async (world) => {
    const { identity } = await world.worker();
    const other = await world.worker();
    const { keyPem, certPem, caPem } = identity;
    const send = (bytes: Uint8Array) =>
      new Promise<void>((resolve) => {
        const socket = connectTls(
          {
            port: world.manager.group.listener.port,
            host: HOST,
            servername: 'swarm-manager',
            key: keyPem,
            cert: certPem,
            ca: caPem,
            ALPNProtocols: ['shoal-dispatch/1'],
          },
          () => socket.write(bytes),
        );
        socket.on('data', () => {});
        socket.on('error', () => {});
        socket.on('close', () => resolve());
      });
    await send(encodeControlFrame({ kind: 'hello', registration: 5 }));
    await send(
      encodeControlFrame({
        kind: 'attach',
        request: 1,
        wish: { key: 'k', network: 'n', addresses: [], name: '', aliases: [] },
      }),
    );
    await send(Buffer.from([0x7f, 0, 0, 0]));
    t.ok(other.session.connected);
    t.ok(world.manager.stats().dispatcher.refusedSessions >= 2);
  });
});

t.test('a request of a newer agent is refused, and its session opens', async (t) => {
  await World.run({}, async (world) => {
    const { identity } = await world.join(world.manager.cluster().joinTokens.worker).within(20_000);
    const { keyPem: key, certPem: cert, caPem: ca } = identity;
    const socket = connectTls(world.manager.group.listener.port, HOST, {
      servername: 'swarm-manager',
      key,
      cert,
      ca,
      ALPNProtocols: ['shoal-dispatch/1'],
    });
    let received = '';
    socket.on('data', (chunk) => {
      received += chunk;
    });
    socket.write(encodeControlFrame({ kind: 'later', request: 4 }));
    socket.write(
      encodeControlFrame({
        kind: 'hello',
        registration: REGISTRATION,
        session: 1,
        era: 0,
        version: 0,
      }),
    );
    await until('the session is open', { ...MANAGER_WAIT, timeoutMs: 20_000 }, () =>
      received.includes('welcome'),
    );
    t.match(received, /"refused","request":4,.*SWARM_UNSUPPORTED/);
    socket.destroy();
  });
});
