import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { Test } from 'tap';
import { freePort } from '../support/free-port.js';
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
} from '../support/ingress-lab.js';
import { until } from '../support/until.js';
import { udpClient } from './proxy-datagrams.js';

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
    await askUdp(own[0], 'a', published);
    await askUdp(own[1], 'b', published);
    own[2].send('c', published, '127.0.0.1');
    await until(() => (ingress.stats().ports[0]?.ends.limit ?? 0) === 1);
    const other = await udpClient(t, '127.0.0.9');
    t.equal(await askUdp(other, 'd', published), '127.0.0.2 d');
    t.equal(await askUdp(own[0], 'e', published), '127.0.0.2 e', 'open flows continue');
  });

  t.test('evicts idle UDP flows when the table is full', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await udpBackend(t, '127.0.0.2', target);
    const isBeforeIdleTimeout = await openControlFlow(t, driver, target);
    const ingress = openIngress(t, driver({ udpFlowsMax: 2, udpIdleTimeoutMs: IDLE_MS }));
    ingress.update(inputs('udp', published, target, [endpoint('127.0.0.2')]));
    const [idle, busy] = [await udpClient(t, '127.0.0.9'), await udpClient(t, '127.0.0.10')];
    await askUdp(idle, 'a', published);
    await askUdp(busy, 'b', published);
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
      await askUdp(await udpClient(t, from), 'a', published);
    const busy = await udpClient(t, '127.0.0.10');
    await askUdp(busy, 'a', published);
    const keeps = setInterval(() => busy.send('c', published, '127.0.0.1'), 50);
    t.teardown(() => clearInterval(keeps));
    const next = await udpClient(t, '127.0.0.10');
    next.setMaxListeners(0);
    t.equal(await askUdp(next, 'b', published), '127.0.0.2 b');
    t.ok(isBeforeIdleTimeout(), 'before the idle timeout');
    t.equal(ingress.stats().ports[0]?.active, 3, 'its busy flow and the other client’s stay');
  });
}
