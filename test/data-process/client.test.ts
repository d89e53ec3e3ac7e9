import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { getPriority, setPriority } from 'node:os';
import t, { type Test } from 'tap';
import { silentLogger } from '../../src/base/logger.ts';
import { ProcessChannel } from '../../src/data-process/channel.ts';
import { DataClient } from '../../src/data-process/client.ts';
import { encodePorts } from '../../src/data-process/port-rows.ts';
import {
  endProxies,
  findProxies,
  findStandbys,
  isRunning,
} from '../../src/data-process/processes.ts';
import type { DataSettings } from '../../src/data-process/protocol.ts';
import { derivePublishedPorts } from '../../src/dataplane/services/ports/published-ports.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { freePort } from '../support/free-port.ts';
import {
  backend,
  client,
  ending,
  endpoint,
  isOpenAt,
  refusal,
  udpBackend,
} from '../support/ingress-lab.ts';
import { enterNewNetns } from '../support/netns-fixture.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

const skip = skipUnless('root', 'native');

if (!skip) enterNewNetns();
const TASKS = ['127.0.0.2', '127.0.0.3', '127.0.0.4'];

/** A data directory, and a service whose tasks echo on TCP and UDP. */
async function makeHost(t: Test, labels = {}) {
  const dataDir = makeTempDir('shoal-proxy-');
  const clients: DataClient[] = [];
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
  const open = async (settings: Partial<DataSettings> = {}) => {
    const proxy = await DataClient.open({
      dataDir,
      seed: new Uint8Array(32),
      address: '127.0.0.1',
      log: silentLogger,
      settings: {
        nodeId: 'n1',
        io: { udpPort: 4789, receiveBufferBytes: 1 << 20, busyPollMicros: 0, sourcePorts: 1 },
        staticVteps: [],
        dataPathDriver: 'native',
        relayBytesPerSecond: 0,
        outsideSubnet: undefined,
        ingressDriver: 'auto',
        ingressThreads: 1,
        kernelFlows: 16_384,
        ...settings,
      },
    });
    clients.push(proxy);
    return proxy;
  };
  const publish = async (proxy: DataClient, tasks = TASKS) => {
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

const flowsOf = async (proxy: DataClient) => (await proxy.flowsTo(TASKS)).reduce((a, b) => a + b);

t.test(
  'flows, limits and counters go on without an agent, and the next adopts them',
  { skip },
  async (t) => {
    const { port, open, publish, running } = await makeHost(t, { 'shoal.connections-max': '2' });
    const first = await open();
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

t.test('a successor takes over the sockets, also with other drivers', { skip }, async (t) => {
  t.setTimeout(120_000);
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
  const kernel = { dataPathDriver: 'auto' } as const;
  for (const options of [
    kernel,
    { ...kernel, ingressThreads: 2 },
    { ingressDriver: 'portable' },
  ] as const) {
    kept.push(await client(t, port));
    await Promise.all(kept.map(echo));
    await proxy.close(false);
    let isReplaced = false;
    void open(options).then(async (next) => {
      proxy = await publish(next);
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

for (const step of ['hello', 'open'])
  t.test(
    `the ports stay open if the agent ends after the ${step} of an upgrade`,
    { skip },
    async (t) => {
      const { port, open, publish, running } = await makeHost(t);
      await (await publish(await open())).close(false);
      const { call } = ProcessChannel.prototype;
      const channels = new Set<{ close(): void }>();
      ProcessChannel.prototype.call = function (
        this: typeof ProcessChannel.prototype,
        method: string,
        ...args: unknown[]
      ) {
        channels.add(this);
        const answer = Reflect.apply(call, this, [method, ...args]);
        if (method !== step || channels.size < 2) return answer;
        ProcessChannel.prototype.call = call;
        answer.catch(() => {});
        setImmediate(() => {
          for (const channel of channels) channel.close();
        });
        // A killed agent does nothing more.
        return new Promise(() => {});
      } as typeof call;
      const { kill } = process;
      t.teardown(() => Object.assign(process, { kill }));
      Object.assign(process, { kill: () => true });
      void open({ ingressThreads: 2 });
      await until(() => ProcessChannel.prototype.call === call);
      const socket = connect(port, '127.0.0.1');
      t.equal(await echo(socket), 'x');
      socket.end();
      const next = await open({ ingressThreads: 2 });
      t.ok(next.inherited.hasPorts);
      await publish(next);
      await until(() => running().length === 1);
      Object.assign(process, { kill });
    },
  );

/** The distinct nice values of a process's threads, and that of its autogroup if the kernel has them. */
function priorityOf(pid: number) {
  const threads = readdirSync(`/proc/${pid}/task`).map((id) => getPriority(Number(id)));
  const path = `/proc/${pid}/autogroup`;
  const group = existsSync(path) && Number(readFileSync(path, 'utf8').split(' ')[2]);
  return { threads: [...new Set(threads)], group };
}

t.test('only the data process and its standby get a higher priority', { skip }, async (t) => {
  const { dataDir, open, publish, running } = await makeHost(t);
  const expected = (nice: number) => ({
    threads: [nice],
    group: existsSync('/proc/self/autogroup') && nice,
  });
  // The test runner may have lowered this process's priority.
  setPriority(0);
  await publish(await open());
  const { pid } = running()[0]!;
  const standby = findStandbys(dataDir)[0]!.pid;
  t.strictSame(priorityOf(pid), expected(-10));
  t.strictSame(priorityOf(standby), expected(-20));
  const agent = priorityOf(process.pid);
  t.notOk(
    [...agent.threads, Number(agent.group)].some((nice) => nice < 0),
    'tasks inherit no boost',
  );
  process.kill(pid, 'SIGKILL');
  await until(() => running()[0]?.pid === standby);
  t.strictSame(priorityOf(standby), expected(-10), 'the recovery boost ends');
});

t.test('after a crash without an agent the standby serves the same rows', { skip }, async (t) => {
  const { dataDir, port, open, publish, running } = await makeHost(t);
  await (await publish(await open({ dataPathDriver: 'auto' }))).close(false);
  for (let crashes = 0; crashes < 2; crashes++) {
    const [standby] = findStandbys(dataDir).filter(isRunning);
    for (const { pid } of running()) process.kill(pid, 'SIGKILL');
    await until(() => running()[0]?.pid === standby?.pid);
    t.equal(await echo((await client(t, port)).on('error', () => {})), 'x');
  }
  const [standby] = findStandbys(dataDir).filter(isRunning);
  for (const { pid } of running()) process.kill(pid, 'SIGKILL');
  const next = await open({ dataPathDriver: 'auto' });
  t.has(next.processes(), [{ pid: standby?.pid }], 'an agent waits for one that is starting');
  t.strictSame([...next.inherited.of('backends').keys()], TASKS);
  await next.close(true);
  t.strictSame([findProxies(dataDir), findStandbys(dataDir)], [[], []]);
});

t.test(
  'a process that is killed while it starts after a crash is followed too',
  { skip },
  async (t) => {
    const { dataDir, port, open, publish, running } = await makeHost(t);
    await (await publish(await open({ dataPathDriver: 'auto' }))).close(false);
    const [second] = findStandbys(dataDir).filter(isRunning);
    for (const { pid } of running()) process.kill(pid, 'SIGKILL');
    const findThird = () => findStandbys(dataDir).find(({ pid }) => pid !== second?.pid);
    await until(() => findThird() !== undefined);
    process.kill(second?.pid as number, 'SIGKILL');
    await until(() => running().some(({ pid }) => pid !== second?.pid));
    t.equal(await echo((await client(t, port)).on('error', () => {})), 'x');
  },
);

for (const victim of ['old', 'new'])
  t.test(
    `an agent starts although the ${victim} process dies in an upgrade`,
    { skip },
    async (t) => {
      const { port, open, publish, running } = await makeHost(t);
      await (await publish(await open({ dataPathDriver: 'auto' }))).close(false);
      const opening = open({ dataPathDriver: 'auto', ingressThreads: 2 });
      await until(() => running().length === 2);
      process.kill(running()[victim === 'old' ? 0 : 1]?.pid as number, 'SIGKILL');
      await publish(await opening);
      t.equal(await echo((await client(t, port)).on('error', () => {})), 'x');
    },
  );

t.test('replaces a process that crashes, and ends that of another node', { skip }, async (t) => {
  const { port, open, publish, running } = await makeHost(t);
  const proxy = await publish(await open());
  for (const signal of ['SIGKILL', 'SIGTERM']) {
    const pids = running().map(({ pid }) => pid);
    const restarted = new Promise((resolve) => {
      proxy.events.restarted = () => resolve(undefined);
    });
    for (const pid of pids) process.kill(pid, signal);
    t.match(await proxy.call('stats'), { names: Object }, 'a call is answered');
    await restarted;
    await proxy.applied();
    t.ok(proxy.processes().some(({ pid }) => !pids.includes(pid)));
    t.equal(await echo((await client(t, port)).on('error', () => {})), 'x');
  }
  await proxy.close(false);
  const before = running();
  const other = await open({ nodeId: 'n2' });
  t.notOk(other.inherited.hasPorts);
  t.notOk(before.some(isRunning));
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
    t.strictSame([...findProxies(dataDir), ...findStandbys(dataDir)], [], 'its files are removed');
  });
