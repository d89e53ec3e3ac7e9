import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { Channel } from '../../../../src/agent/network/proxy/channel.js';
import {
  ProxyClient,
  type ProxyClientOptions,
} from '../../../../src/agent/network/proxy/client.js';
import { encodePorts } from '../../../../src/agent/network/proxy/port-rows.js';
import {
  endProxies,
  findProxies,
  isRunning,
} from '../../../../src/agent/network/proxy/processes.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { derivePublishedPorts } from '../../../../src/dataplane/services/ports/published-ports.js';
import {
  backend,
  client,
  ending,
  endpoint,
  freePort,
  isOpenAt,
  refusal,
  udpBackend,
  until,
} from '../../../support/ingress-lab.js';

const skip = process.getuid?.() !== 0 && 'needs root';
const TASKS = ['127.0.0.2', '127.0.0.3', '127.0.0.4'];

/** A data directory, and a service whose tasks echo on TCP and UDP. */
async function makeHost(t: Test, labels = {}) {
  const dataDir = mkdtempSync(join(tmpdir(), 'shoal-proxy-'));
  const clients: ProxyClient[] = [];
  t.teardown(async () => {
    for (const proxy of clients) await proxy.close(false);
    await endProxies(dataDir);
    rmSync(dataDir, { recursive: true, force: true });
  });
  const targetPort = await freePort();
  for (const address of TASKS) {
    await backend(t, address, targetPort, (socket) => socket.pipe(socket));
    await udpBackend(t, address, targetPort);
  }
  const port = await freePort();
  const ports = ['tcp', 'udp'].map((protocol) => ({ protocol, publishedPort: port, targetPort }));
  const open = async (options: Partial<ProxyClientOptions> = {}) => {
    const proxy = await ProxyClient.open({
      dataDir,
      nodeId: 'n1',
      log: silentLogger,
      ingressDriver: 'auto',
      ingressThreads: 1,
      ...options,
    });
    clients.push(proxy);
    return proxy;
  };
  const publish = async (proxy: ProxyClient, tasks = TASKS) => {
    const services = [{ id: 's1', name: 'web', labels, ports }];
    const derived = derivePublishedPorts({ services, endpoints: [], hostPorts: [] });
    proxy.set('ports', '', { published: encodePorts(derived.ports), hostPorts: [] });
    for (const address of tasks) proxy.set('backends', address, endpoint(address));
    proxy.flush();
    await proxy.applied();
    return proxy;
  };
  return { dataDir, port, open, publish, running: () => findProxies(dataDir).filter(isRunning) };
}

async function echo(socket: Socket): Promise<string> {
  socket.write('x');
  return String((await once(socket, 'data'))[0]);
}

const flowsOf = async (proxy: ProxyClient) => (await proxy.flowsTo(TASKS)).reduce((a, b) => a + b);

t.test(
  'flows, limits and counters go on without an agent, and the next adopts them',
  { skip },
  async (t) => {
    const { port, open, publish, running } = await makeHost(t, { 'shoal.connections-max': '2' });
    const first = await open();
    first.flush();
    await first.applied();
    t.strictSame(running(), [], 'no process without a port');
    await publish(first);
    const started = running();
    t.equal(statSync(started[0]?.socketPath ?? '').mode & 0o077, 0, 'only root may connect');
    const kept = await client(t, port);
    await echo(kept);
    await first.close(false);
    t.equal(await echo(kept), 'x');
    t.equal(await echo(await client(t, port)), 'x');
    t.equal(await refusal(port), 'ECONNRESET');

    const second = await open();
    t.strictSame([...second.inherited.of('backends').keys()], TASKS);
    t.equal(await flowsOf(second), 2, 'a drain finds the flows');
    await publish(second, TASKS.slice(1));
    await second.refresh();
    t.match(second.stats()[0]?.ingress.ports[0], { accepted: 3, backends: { known: 2 } });
    t.strictSame(running(), started);
    const ended = ending(kept);
    await second.close(true);
    t.equal(await ended, 'ECONNRESET');
    t.strictSame(running(), []);
  },
);

t.test('a successor takes over the sockets, also with another driver', { skip }, async (t) => {
  const { port, open, publish, running } = await makeHost(t);
  const flows = Array.from({ length: 6 }, () => createSocket('udp4').unref());
  const tasksOfFlows = async () => {
    const tasks: string[] = [];
    for (const socket of flows) {
      socket.send('x', port, '127.0.0.1');
      tasks.push(String((await once(socket, 'message'))[0]));
    }
    return tasks;
  };
  let proxy = await publish(await open({ ingressDriver: 'portable' }));
  const tasks = await tasksOfFlows();
  const kept: Socket[] = [];
  let accepted = 0;
  for (const options of [{}, { ingressThreads: 2 }, { ingressDriver: 'portable' }] as const) {
    kept.push(await client(t, port));
    await Promise.all(kept.map(echo));
    await proxy.close(false);
    proxy = await open(options);
    let isReplaced = false;
    void publish(proxy).then(() => {
      isReplaced = true;
    });
    // A refused connection throws.
    for (accepted += 1; !isReplaced; accepted += 1) {
      const socket = connect(port, '127.0.0.1');
      await echo(socket);
      await once(socket.end(), 'close');
    }
    // In this order round robin cannot repeat its choices.
    for (const list of [flows, tasks] as unknown[][]) list.splice(1, 0, ...list.splice(3, 1));
    t.strictSame(await tasksOfFlows(), tasks, 'UDP flows keep their tasks');
  }
  t.strictSame(await Promise.all(kept.map(echo)), ['x', 'x', 'x']);
  t.strictSame(
    proxy.processes().map(({ retired }) => retired),
    [true, true, true, false],
  );
  t.ok((await flowsOf(proxy)) >= 3, 'drains wait for retired processes');
  for (const socket of kept) socket.end();
  await until(() => running().length === 1 && proxy.processes().length === 1);
  await proxy.refresh();
  const parts = [proxy.rows.of('counters').get('ended'), proxy.stats()[0]?.ingress.ports];
  const [before = 0, now = 0] = parts.map(
    (ports) => ports?.find(({ key }) => key === `tcp/${port}`)?.accepted,
  );
  t.equal(before + now, accepted, 'each connection is counted once');
});

for (const ingressDriver of ['auto', 'portable'] as const)
  t.test(
    `${ingressDriver}: new connections wait for an agent that carries the overlay`,
    { skip },
    async (t) => {
      const { port, open, publish } = await makeHost(t);
      const first = await open({ ingressDriver });
      first.set('overlay', '', 'agent');
      await publish(first);
      await first.close(false);
      const second = await publish(await open({ ingressDriver }), []);
      const echoed = echo((await client(t, port)).on('error', () => {}));
      await until(() => second.stats()[0]?.ingress.ports[0]?.accepted === 1);
      await publish(second);
      t.equal(await flowsOf(second), 0, 'neither refused nor connected');
      second.set('overlay', '', 'agent');
      second.flush();
      t.equal(await echoed, 'x');
    },
  );

for (const step of ['stage', 'retire', 'update'])
  t.test(
    `the ports stay open if the agent ends before the ${step} of an upgrade`,
    { skip },
    async (t) => {
      const { port, open, publish, running } = await makeHost(t);
      await (await publish(await open())).close(false);
      const dying = await open({ ingressThreads: 2 });
      const { call } = Channel.prototype;
      const channels = new Set<{ close(): void }>();
      Channel.prototype.call = function (
        this: typeof Channel.prototype,
        method: string,
        ...args: unknown[]
      ) {
        channels.add(this);
        if (method === step) {
          Channel.prototype.call = call;
          void dying.close(false);
          for (const channel of channels) channel.close();
        }
        return Reflect.apply(call, this, [method, ...args]);
      } as typeof call;
      await publish(dying);
      const socket = connect(port, '127.0.0.1');
      t.equal(await echo(socket), 'x');
      socket.end();
      const next = await open({ ingressThreads: 2 });
      t.ok(next.inherited.hasPorts);
      await publish(next);
      await until(() => running().length === 1);
    },
  );

t.test('replaces a process that crashes, and ends that of another node', { skip }, async (t) => {
  const { port, open, publish, running } = await makeHost(t);
  const proxy = await publish(await open());
  const pids = running().map(({ pid }) => pid);
  const reported = new Promise((resolve) => {
    proxy.onPorts = resolve;
  });
  for (const pid of pids) process.kill(pid, 'SIGKILL');
  const state = { serviceId: 's1', openAt: ['::'], omittedCount: 0 };
  await reported;
  await proxy.applied();
  t.ok(proxy.processes().some(({ pid }) => !pids.includes(pid)));
  t.has(await reported, [state]);
  t.equal(await echo((await client(t, port)).on('error', () => {})), 'x');
  await proxy.close(false);
  const other = await open({ nodeId: 'n2' });
  t.notOk(other.inherited.hasPorts);
  t.equal(running().length, 0);
  t.notOk(await isOpenAt(port, '127.0.0.1'));
});

for (const without of ['ports', 'data directory'])
  t.test(`without agent and ${without} the process exits`, { skip }, async (t) => {
    const { dataDir, open, publish, running } = await makeHost(t);
    const proxy = await publish(await open());
    const started = running();
    t.equal(started.length, 1);
    if (without === 'ports') proxy.set('ports', '', { published: [], hostPorts: [] });
    else rmSync(dataDir, { recursive: true });
    proxy.flush();
    await proxy.close(false);
    await until(() => !started.some(isRunning));
    t.strictSame(findProxies(dataDir), [], 'its socket is removed');
  });
