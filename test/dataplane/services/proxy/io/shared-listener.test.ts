import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import t from 'tap';
import { loadNative, openFreeSocket } from '../../../../../src/dataplane/io/index.ts';
import type { ProxyPolicy } from '../../../../../src/dataplane/services/proxy/core/proxy-driver.ts';
import {
  NativeProxyDriver,
  PortableProxyDriver,
  type ProxyDriver,
  type TakeSocket,
} from '../../../../../src/dataplane/services/proxy/index.ts';
import { freePort } from '../../../../support/free-port.ts';
import {
  backend,
  client,
  endpoint,
  inputs,
  noNamespaces,
  openIngress,
  readAll,
} from '../../../../support/ingress-lab.ts';
import { skipUnless } from '../../../../support/prerequisites.ts';
import { until } from '../../../../support/until.ts';

const skip = skipUnless('native', 'python3');
const binding = loadNative()!;
const TASK = '127.0.0.2';
/** More than a thread accepts for one event. */
const CLIENTS = 40;

/** Takes the wake-ups of the listener on descriptor 3 and accepts nothing, like a process that is just retiring. */
const PREDECESSOR = `
import select, socket
listener = socket.socket(fileno=3)
listener.listen(128)
epoll = select.epoll()
epoll.register(3, select.EPOLLIN | select.EPOLLET | select.EPOLLEXCLUSIVE)
while True:
    print(flush=True)
    epoll.poll()
`;

const drivers: Record<string, (policy: ProxyPolicy, takeSocket: TakeSocket) => ProxyDriver> = {
  'one native thread': (policy, takeSocket) =>
    new NativeProxyDriver(policy, { binding, takeSocket }),
  'two native threads': (policy, takeSocket) =>
    new NativeProxyDriver(policy, { binding, takeSocket, threads: 2 }),
  portable: (policy, takeSocket) =>
    new PortableProxyDriver(policy, { sockets: noNamespaces, takeSocket }),
};

for (const [name, openDriver] of Object.entries(drivers))
  t.test(
    `${name}: connections that woke only the predecessor are accepted after it has retired`,
    { skip },
    async (t) => {
      const [port, target] = [await freePort(), await freePort()];
      await backend(t, TASK, target, (socket) => socket.end('hello'));
      const fd = openFreeSocket('tcp', '::', port);
      const predecessor = spawn('python3', ['-c', PREDECESSOR], {
        stdio: ['ignore', 'pipe', 'inherit', fd],
      });
      t.teardown(() => predecessor.kill());
      let lines = 0;
      createInterface(predecessor.stdout!).on('line', () => lines++);
      const isAsleep = () => readFileSync(`/proc/${predecessor.pid}/stat`, 'utf8').includes(') S ');
      await until(() => lines === 1 && isAsleep());

      const ingress = openIngress(t, (policy) => openDriver(policy, () => ({ fd, isIpv6: true })));
      ingress.inner.deferUdp();
      ingress.update(inputs('tcp', port, target, [endpoint(TASK)]));
      await ingress.inner.opened();
      const responses = [];
      const accepted = () => ingress.stats().ports[0]?.accepted;
      for (let count = 1; count <= CLIENTS; count++) {
        responses.push(readAll(await client(t, port)));
        // Node's own epoll watches the listener of the portable driver, and gets every wake-up.
        await until(() => (lines > count || accepted() === count) && isAsleep());
      }
      t.equal(accepted(), name === 'portable' ? CLIENTS : 0);

      predecessor.kill();
      await once(predecessor, 'exit');
      ingress.inner.resume([]);
      await until(() => accepted() === CLIENTS);
      t.strictSame(await Promise.all(responses), Array(CLIENTS).fill('hello'));
    },
  );
