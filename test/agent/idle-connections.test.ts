/** Each TCP port of the agent serves a client while more idle connections are open than it allows. */
import { once } from 'node:events';
import { get } from 'node:http';
import { connect, type Socket } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import t, { type Test } from 'tap';
import { openPullProxy } from '../../src/agent/host/pull-proxy.ts';
import { openTcp } from '../../src/api/io/tcp.ts';
import { Throttle } from '../../src/base/io/throttle.ts';
import { createAuthority } from '../../src/control/identity/index.ts';
import { Listener } from '../../src/control/transport/listener.ts';
import { ALPN_CA } from '../../src/control/wire/protocol.ts';
import { serveMetrics } from '../../src/health/metrics/node/metrics-server.ts';
import { issueIdentity } from '../control/identity/world.ts';
import { nodeId } from '../control/support.ts';
import { Planes } from '../gossip/io/planes.ts';
import { freePort } from '../support/free-port.ts';
import { SILENT } from '../support/storage-model.ts';
import { until } from '../support/until.ts';

const host = '127.0.0.1';
const IDLE_COUNT = 530;
const identity = await issueIdentity(await createAuthority(Date.now()), nodeId('a'), 'manager');
const greet = (socket: Socket) => socket.on('error', () => {}).end('welcome');

async function isGreeted(port: number): Promise<boolean> {
  const { keyPem: key, certPem: cert } = identity;
  const socket = connectSecurely({
    host,
    port,
    key,
    cert,
    ALPNProtocols: [ALPN_CA],
    rejectUnauthorized: false,
  });
  return String(await once(socket, 'data').finally(() => socket.destroy())) === 'welcome';
}

async function statusOf(port: number): Promise<number> {
  const [response] = await once(get({ host, port, path: '/healthz', agent: false }), 'response');
  return response.resume().statusCode;
}

const PORTS: Record<string, (t: Test) => Promise<{ port: number; serves(): Promise<boolean> }>> = {
  async control(t) {
    const listen = { address: host, port: 0 };
    const listener = await Listener.open({
      ...identity,
      listen,
      log: SILENT,
      protocols: [ALPN_CA],
      onSocket: greet,
    });
    t.teardown(() => listener.close());
    return { port: listener.port, serves: () => isGreeted(listener.port) };
  },
  async gossip(t) {
    const planes = new Planes();
    await planes.add('edge', 'hub');
    t.teardown(() => planes.close());
    const [edge, hub] = [planes.get('edge'), planes.get('hub')];
    const serves = async () => {
      planes.setMembers();
      hub.setMembers([]);
      await until(() => hub.stats().connections === 1);
      return edge.stats().counters['dial_failed'] === 0;
    };
    return { port: hub.port, serves };
  },
  async API(t) {
    const listener = await openTcp(greet, { host, port: 0 }, 'tls', SILENT);
    listener.useTls(identity);
    t.teardown(() => listener.close());
    return { port: listener.port, serves: () => isGreeted(listener.port) };
  },
  async metrics(t) {
    const port = await freePort();
    const health = () => ({ ok: true, detail: {} });
    const server = await serveMetrics(
      { host, port },
      { contentType: '', metrics: async () => '', health },
    );
    t.teardown(() => server.close());
    return { port, serves: async () => (await statusOf(port)) === 200 };
  },
  async 'pull proxy'(t) {
    const port = await freePort();
    t.teardown(await openPullProxy(port, new Throttle(1e6)));
    return { port, serves: async () => (await statusOf(port)) === 405 };
  },
};

const SOURCES = {
  "the client's address": () => host,
  'many addresses': (index: number) => `127.1.${index >> 7}.${1 + (index % 128)}`,
};

for (const [name, open] of Object.entries(PORTS))
  for (const [sources, sourceOf] of Object.entries(SOURCES))
    t.test(`the ${name} port beside idle connections from ${sources}`, async (t) => {
      const { port, serves } = await open(t);
      const idle: Socket[] = [];
      t.teardown(() => {
        for (const socket of idle) socket.destroy();
      });
      while (idle.length < IDLE_COUNT) {
        const socket = connect({ host, port, localAddress: sourceOf(idle.length) });
        idle.push(socket.on('error', () => {}).resume());
        await once(socket, 'connect');
      }
      await until(() => idle.some(({ destroyed }) => destroyed));
      t.ok(await serves());
    });
