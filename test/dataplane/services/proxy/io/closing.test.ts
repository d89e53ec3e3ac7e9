import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import t from 'tap';
import { loadNative, nativeUnavailableReason } from '../../../../../src/dataplane/io/index.ts';
import { openTcpListenerInNetns } from '../../../../../src/dataplane/io/netns.ts';
import { NativeProxyDriver } from '../../../../../src/dataplane/services/proxy/index.ts';
import { freePort } from '../../../../support/free-port.ts';
import { client, ending, openIngress, readAll } from '../../../../support/ingress-lab.ts';
import { inside, makeNetns } from '../../../../support/netns-fixture.ts';
import { skipUnless } from '../../../../support/prerequisites.ts';
import { until } from '../../../../support/until.ts';

const binding = loadNative();
const skip = skipUnless('root') || (binding === undefined && nativeUnavailableReason());

t.test(
  'ends a half-closed flow only if its task is unreachable',
  { skip, timeout: 60_000 },
  async (t) => {
    const netns = makeNetns(t);
    netns.ip('link', 'set', 'lo', 'up');
    const server = createServer({ allowHalfOpen: true, pauseOnConnect: true });
    server.listen({ fd: openTcpListenerInNetns(netns.path, '127.0.0.1', 80) });
    t.teardown(() => server.close());
    let driver: NativeProxyDriver | undefined;
    const ingress = openIngress(t, (policy) => {
      driver = new NativeProxyDriver(policy, { binding: binding!, closingTimeoutMs: 1000 });
      return driver;
    });
    const port = { protocol: 'tcp', publishedPort: await freePort(), targetPort: 80 };
    const task = { taskId: 'a', serviceId: 'a', serviceName: 'a', address: '127.0.0.1' };
    ingress.update({
      services: [],
      endpoints: [],
      hostPorts: [{ ...port, ...task, netns: netns.path, state: 'ready' }],
    });
    const open = async () => {
      const accepted = once(server, 'connection');
      const down = await client(t, port.publishedPort);
      const [up] = (await accepted) as [Socket];
      t.teardown(() => up.destroy());
      return { down, up };
    };
    const [lost, ...slow] = [await open(), await open(), await open()];
    // The larger request closes the window of a task that does not read.
    const sizes = [1, 500_000];
    for (const [i, { down }] of slow.entries()) down.end(Buffer.alloc(sizes[i]!));
    const drop = `type filter hook input priority 0; tcp sport ${lost.up.remotePort} drop;`;
    inside(netns.name, 'nft', `add table ip cut { chain in { ${drop} }; }`);
    lost.down.end('request');
    t.equal(await ending(lost.down), 'ECONNRESET');
    for (const [i, { down, up }] of slow.entries()) {
      up.end(String((await readAll(up.resume())).length));
      t.equal(await readAll(down), String(sizes[i]), 'a slow task still answers');
    }
    await until(() => driver?.flowCount === 0);
  },
);
