import { spawn } from 'node:child_process';
import { once } from 'node:events';
import t from 'tap';
import { loadNative, nativeUnavailableReason } from '../../../../../src/dataplane/io/index.ts';
import { NativeProxyDriver } from '../../../../../src/dataplane/services/proxy/index.ts';
import { freePort } from '../../../../support/free-port.ts';
import { backend, client, openIngress, readAll } from '../../../../support/ingress-lab.ts';
import { addNetns, deleteNetns } from '../../../../support/netns.ts';
import { skipUnless } from '../../../../support/prerequisites.ts';

const NETNS = `shi-${process.pid}`;
const SERVER = `require('net').createServer((s) => s.end('there')).listen(80, '127.0.0.1', () => console.log('up'))`;

const binding = loadNative();
const skip = skipUnless('root');
if (skip) t.plan(0, skip);
else if (binding === undefined) t.plan(0, nativeUnavailableReason());
else
  t.test('connects to a task in its namespace and to others outside', async (t) => {
    addNetns(NETNS);
    t.teardown(() => deleteNetns(NETNS));
    const path = `/run/netns/${NETNS}`;
    const server = spawn('nsenter', [`--net=${path}`, '--', process.execPath, '-e', SERVER]);
    t.teardown(() => server.kill('SIGKILL'));
    await once(server.stdout, 'data');
    const [inside, outside, target] = [await freePort(), await freePort(), await freePort()];
    await backend(t, '127.0.0.2', target, (socket) => socket.end('here'));
    const ingress = openIngress(t, (policy) => new NativeProxyDriver(policy, { binding }));
    const port = (publishedPort: number, targetPort: number, taskId: string) => ({
      protocol: 'tcp',
      publishedPort,
      targetPort,
      taskId,
      serviceId: taskId,
      serviceName: taskId,
      state: 'ready' as const,
    });
    ingress.update({
      services: [],
      endpoints: [],
      hostPorts: [
        { ...port(inside, 80, 'a'), address: '127.0.0.1', netns: path },
        { ...port(outside, target, 'b'), address: '127.0.0.2' },
      ],
    });
    for (let i = 0; i < 3; i++) {
      t.equal(await readAll(await client(t, inside)), 'there');
      t.equal(await readAll(await client(t, outside)), 'here');
    }
  });
