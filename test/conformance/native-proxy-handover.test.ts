import { on, once } from 'node:events';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import t, { type Test } from 'tap';
import { DETACHED, type ProxyBinding } from '../../src/dataplane/core/proxy-binding.ts';
import { loadNative } from '../../src/dataplane/io/index.ts';
import { NativeProxyDriver } from '../../src/dataplane/services/proxy/index.ts';
import { freePort } from '../support/free-port.ts';
import { askUdp, endpoint, inputs, openIngress, udpBackend } from '../support/ingress-lab.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { udpClient } from './proxy-datagrams.ts';

type Flow = { socket: number[] };

const skip = skipUnless('native');
const isFiltered = readFileSync('/proc/self/status', 'utf8').includes('Seccomp:\t2');
const binding = loadNative() as ProxyBinding;
const TASK = '127.0.0.2';
const OTHER_TASK = '127.0.0.3';

/** Publishes a UDP port of one task. */
async function publish(t: Test) {
  const [port, target] = [await freePort(), await freePort()];
  const task = await udpBackend(t, TASK, target);
  await udpBackend(t, OTHER_TASK, target);
  const open = (tasks = [TASK], labels = {}) => {
    const ingress = openIngress(t, (policy) => new NativeProxyDriver(policy, { binding }));
    ingress.inner.deferUdp();
    ingress.update(
      inputs(
        'udp',
        port,
        target,
        tasks.map((one) => endpoint(one)),
        labels,
      ),
    );
    return ingress.inner;
  };
  let current = open();
  current.resume([]);
  /** Replaces the proxy. `meanwhile` runs while neither serves the port. */
  const replace = async ({
    tasks = [OTHER_TASK, TASK],
    labels = {},
    meanwhile = (_: Flow[]): unknown => undefined,
  } = {}) => {
    const old = current;
    current = open(tasks, labels);
    const flows = JSON.parse(JSON.stringify(old.retire(true)));
    await meanwhile(flows);
    current.resume(flows);
    old.closeDetached();
    await old.close();
    return current;
  };
  return { port, task, replace };
}

for (const host of ['127.0.0.1', '127.0.0.9', '::1'])
  t.test(
    `a stream from a connected task to a client of ${host} continues`,
    { skip: skip || (isFiltered && 'runs under a seccomp filter') },
    async (t) => {
      const { port, task, replace } = await publish(t);
      const client = await udpClient(t, host === '::1' ? host : '127.0.0.1');
      task.removeAllListeners('message');
      client.send('play', port, host);
      const [, proxy] = await once(task, 'message');
      await new Promise<void>((resolve) => task.connect(proxy.port, proxy.address, resolve));
      const received = on(client, 'message');
      const descriptors = [];
      for (const text of ['first', 'second', 'third']) {
        const meanwhile = () => new Promise((resolve) => task.send(text, resolve));
        const ingress = await replace({ meanwhile });
        const [message, from] = (await received.next()).value!;
        t.strictSame([String(message), from.address, from.port], [text, host, port]);
        client.send('ack', port, host);
        t.equal((await once(task, 'message'))[1].port, proxy.port, 'the source port is unchanged');
        await until(() => ingress.flows(undefined, 9).flows[0]?.taskId === TASK);
        t.equal(ingress.stats().flows, 1);
        descriptors.push(countSockets());
      }
      t.equal(new Set(descriptors).size, 1, 'no socket leaks');
    },
  );

function countSockets(): number {
  return readdirSync('/proc/self/fd').filter((fd) =>
    statSync(`/proc/self/fd/${fd}`, { throwIfNoEntry: false })?.isSocket(),
  ).length;
}

t.test('a flow leaves a task that is gone', { skip }, async (t) => {
  const { port, replace } = await publish(t);
  const client = await udpClient(t);
  await askUdp(client, 'x', port);
  await replace({ tasks: [OTHER_TASK] });
  t.equal(await askUdp(client, 'y', port), `${OTHER_TASK} y`);
});

for (const [name, spoil] of Object.entries({
  'cannot be copied': (flow: Flow) => flow.socket.splice(DETACHED.fd, 1, -1),
  'is unknown, as from the portable driver': (flow: Flow) => Reflect.deleteProperty(flow, 'socket'),
}))
  t.test(`a flow keeps its task if its socket ${name}`, { skip }, async (t) => {
    const { port, replace } = await publish(t);
    const clients = [await udpClient(t), await udpClient(t)];
    for (const client of clients) await askUdp(client, 'x', port);
    await replace({ meanwhile: (flows) => flows.forEach(spoil) });
    for (const client of clients) t.equal(await askUdp(client, 'y', port), `${TASK} y`);
  });

t.test(
  'inherited flows are exempt from the rate limit, but not from the allow-list',
  { skip },
  async (t) => {
    const { port, replace } = await publish(t);
    for (let i = 0; i < 20; i++) await askUdp(await udpClient(t), 'x', port);
    const limited = await replace({ labels: { 'shoal.rate': '1' } });
    t.equal(limited.stats().ports[0]?.refusals.rate, 0);
    await until(() => limited.stats().flows === 20);
    const closed = await replace({ labels: { 'shoal.allow-from': '127.0.0.77' } });
    t.equal(closed.stats().ports[0]?.refusals.allow_from, 20);
    t.equal(closed.stats().flows, 0);
  },
);
