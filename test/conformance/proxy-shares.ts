import type { Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { Test } from 'tap';
import { freePort } from '../support/free-port.ts';
import {
  askUdp,
  backend,
  client,
  ending,
  endpoint,
  inputs,
  type OpenDriver,
  openIngress,
  refusal,
  udpBackend,
} from '../support/ingress-lab.ts';
import { until } from '../support/until.ts';
import { udpClient } from './proxy-datagrams.ts';

export type SmallDriver = (options: {
  readonly tcpFlowsMax?: number;
  readonly udpFlowsMax?: number;
  readonly udpIdleTimeoutMs?: number;
}) => OpenDriver;

async function clientFrom(t: Test, localAddress: string, port: number): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', localAddress });
  t.teardown(() => socket.destroy());
  await once(socket, 'connect');
  return socket;
}

/** After three exchanges, a flow is no longer among the brief ones that a full table gives up. */
export async function openLastingFlow(socket: UdpSocket, port: number): Promise<void> {
  for (const text of ['1', '2', '3']) await askUdp(socket, text, port);
}

const IDLE_MS = 10_000;

/**
 * Opens an idle flow in a second proxy, which has free slots and a shorter idle timeout. While that flow exists, no
 * younger flow can have reached `IDLE_MS`.
 *
 * @returns A function that tells whether the flow still exists.
 */
async function openControlFlow(
  t: Test,
  driver: SmallDriver,
  target: number,
): Promise<() => boolean> {
  const published = await freePort();
  const ingress = openIngress(t, driver({ udpIdleTimeoutMs: 0.75 * IDLE_MS }));
  ingress.update(inputs('udp', published, target, [endpoint('127.0.0.2')]));
  await askUdp(await udpClient(t), 'a', published);
  return () => ingress.stats().ports[0]?.active === 1;
}

/** Tests of the flow limits, in total and per client. */
export function shareConformance(t: Test, driver: SmallDriver): void {
  t.test('limits a client to half of all TCP flows', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, '127.0.0.2', target, (socket) => socket.write('x'));
    const ingress = openIngress(t, driver({ tcpFlowsMax: 4 }));
    ingress.update(inputs('tcp', published, target, [endpoint('127.0.0.2')]));
    const first = await client(t, published);
    await once(first, 'data');
    const second = await client(t, published);
    await once(second, 'data');
    t.equal(await refusal(published), 'ECONNRESET', 'the client is at its limit');
    await until(() => ingress.stats().ports[0]?.ends.limit === 1);

    await once(await clientFrom(t, '127.0.0.9', published), 'data');
    await once(await clientFrom(t, '127.0.0.10', published), 'data');
    const fifth = connect({ port: published, host: '127.0.0.1', localAddress: '127.0.0.11' });
    t.equal(await ending(fifth), 'ECONNRESET', 'the proxy is at its limit');

    first.resetAndDestroy();
    await until(() => ingress.stats().ports[0]?.active === 3);
    await once(await client(t, published), 'data');
    t.pass('a closed flow frees its slot');
  });

  t.test('limits a client to half of all UDP flows', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await udpBackend(t, '127.0.0.2', target);
    const ingress = openIngress(t, driver({ udpFlowsMax: 4 }));
    ingress.update(inputs('udp', published, target, [endpoint('127.0.0.2')]));
    const own = [await udpClient(t), await udpClient(t), await udpClient(t)] as const;
    await openLastingFlow(own[0], published);
    await openLastingFlow(own[1], published);
    own[2].send('c', published, '127.0.0.1');
    await until(() => (ingress.stats().ports[0]?.ends.limit ?? 0) === 1);
    const other = await udpClient(t, '127.0.0.9');
    t.equal(await askUdp(other, 'd', published), '127.0.0.2 d');
    t.equal(await askUdp(own[0], 'e', published), '127.0.0.2 e', 'open flows continue');
  });

  for (const [name, answers, datagrams] of [
    ['one-way messages', 0, 1],
    ['answered queries', 1, 1],
    ['pairs of queries', 1, 2],
  ] as const)
    for (const isOneClient of [false, true])
      t.test(
        `${name} of ${isOneClient ? 'one client' : 'many'} displace only each other`,
        async (t) => {
          const [published, target] = [await freePort(), await freePort()];
          const server = await udpBackend(t, '127.0.0.2', target);
          const ingress = openIngress(t, driver({ udpFlowsMax: 6 }));
          ingress.update(inputs('udp', published, target, [endpoint('127.0.0.2')]));
          const stream = await udpClient(t, '127.0.0.9');
          const streamPorts = new Set<number>();
          await openLastingFlow(stream, published);
          let arrived = 0;
          if (answers === 0) server.removeAllListeners('message');
          server.on('message', (message, { port }) => {
            if (String(message) === 'stream') streamPorts.add(port);
            else if (String(message) === 'brief') arrived += 1;
          });
          const QUERIES = 20;
          for (let i = 1; i <= QUERIES; i++) {
            const socket = await udpClient(t, `127.0.0.${isOneClient ? 9 : 10 + i}`);
            let answered = 0;
            socket.on('message', () => answered++);
            for (let n = 0; n < datagrams; n++) socket.send('brief', published, '127.0.0.1');
            await until(() => arrived === i * datagrams && answered === answers * datagrams);
            if (i !== 1) continue;
            stream.send('stream', published, '127.0.0.1');
            await until(() => streamPorts.size > 0);
          }
          const last = once(server, 'message');
          stream.send('stream', published, '127.0.0.1');
          await last;
          t.equal(streamPorts.size, 1, 'the lasting flow keeps its socket');
          t.match(ingress.stats().ports[0], {
            accepted: QUERIES + 1,
            active: isOneClient ? 3 : 6,
            ends: { limit: 0 },
          });
        },
      );

  for (const isOneClient of [false, true])
    t.test(`reused ports of ${isOneClient ? 'one client' : 'many'} leave room`, async (t) => {
      const [published, target] = [await freePort(), await freePort()];
      await udpBackend(t, '127.0.0.2', target);
      const ingress = openIngress(t, driver({ udpFlowsMax: 16 }));
      ingress.update(inputs('udp', published, target, [endpoint('127.0.0.2')]));
      const FLOWS = 24;
      for (let i = 0; i < FLOWS; i++)
        await openLastingFlow(await udpClient(t, `127.0.0.${isOneClient ? 9 : 10 + i}`), published);
      await until(() => (ingress.stats().ports[0]?.accepted ?? 0) >= FLOWS);
      t.match(ingress.stats().ports[0], { active: isOneClient ? 8 : 16, ends: { limit: 0 } });
    });

  t.test('replaces the brief flow that has been silent longest', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    const server = await udpBackend(t, '127.0.0.2', target);
    const ingress = openIngress(t, driver({ udpFlowsMax: 6 }));
    ingress.update(inputs('udp', published, target, [endpoint('127.0.0.2')]));
    await openLastingFlow(await udpClient(t), published);
    const [first, second, third] = [await udpClient(t), await udpClient(t), await udpClient(t)];
    const sourcePortOf = async (socket: UdpSocket) => {
      const arrival = new Promise<number>((resolve) =>
        server.on('message', (message, { port }) => String(message) === 'brief' && resolve(port)),
      );
      socket.send('brief', published, '127.0.0.1');
      await once(socket, 'message');
      return arrival;
    };
    const port = await sourcePortOf(first);
    for (const socket of [second, first, third]) await sourcePortOf(socket);
    t.equal(await sourcePortOf(first), port);
  });

  t.test('evicts idle UDP flows when the table is full', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await udpBackend(t, '127.0.0.2', target);
    const isBeforeIdleTimeout = await openControlFlow(t, driver, target);
    const ingress = openIngress(t, driver({ udpFlowsMax: 2, udpIdleTimeoutMs: IDLE_MS }));
    ingress.update(inputs('udp', published, target, [endpoint('127.0.0.2')]));
    const [idle, busy] = [await udpClient(t, '127.0.0.9'), await udpClient(t, '127.0.0.10')];
    await openLastingFlow(idle, published);
    await openLastingFlow(busy, published);
    const keeps = setInterval(() => busy.send('c', published, '127.0.0.1'), 50);
    t.teardown(() => clearInterval(keeps));
    const next = await udpClient(t, '127.0.0.11');
    next.setMaxListeners(0);
    t.equal(await askUdp(next, 'd', published), '127.0.0.2 d');
    t.ok(isBeforeIdleTimeout(), 'before the idle timeout');
    t.ok((ingress.stats().ports[0]?.ends.limit ?? 0) > 0, 'only after some time');
    t.equal(ingress.stats().ports[0]?.active, 2);
  });

  t.test('evicts idle UDP flows of a client at its limit', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await udpBackend(t, '127.0.0.2', target);
    const isBeforeIdleTimeout = await openControlFlow(t, driver, target);
    const ingress = openIngress(t, driver({ udpFlowsMax: 4, udpIdleTimeoutMs: IDLE_MS }));
    ingress.update(inputs('udp', published, target, [endpoint('127.0.0.2')]));
    for (const from of ['127.0.0.9', '127.0.0.10'])
      await openLastingFlow(await udpClient(t, from), published);
    const busy = await udpClient(t, '127.0.0.10');
    await openLastingFlow(busy, published);
    const keeps = setInterval(() => busy.send('c', published, '127.0.0.1'), 50);
    t.teardown(() => clearInterval(keeps));
    const next = await udpClient(t, '127.0.0.10');
    next.setMaxListeners(0);
    t.equal(await askUdp(next, 'b', published), '127.0.0.2 b');
    t.ok(isBeforeIdleTimeout(), 'before the idle timeout');
    t.equal(ingress.stats().ports[0]?.active, 3, 'its busy flow and the other client’s stay');
  });
}
