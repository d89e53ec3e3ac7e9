import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { join } from 'node:path';
import dnsPacket from 'dns-packet';
import t from 'tap';
import { REDIRECTED_PORT } from '../../src/data-process/resolver-sockets.ts';
import { listListeners, openUdpInNetns } from '../../src/dataplane/io/index.ts';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipWithoutBpf } from '../support/bpf.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';

const skip =
  skipUnless('lab', 'c++') ||
  skipWithoutBpf() ||
  (!hasReleasedSource('0.9') && 'needs the git history');
const QUERY = dnsPacket.encode({ questions: [{ type: 'A', name: 'old' }] });

t.test(
  'no query is lost while data processes are replaced',
  { skip, timeout: 600_000 },
  async (t) => {
    const command = [process.execPath, join(buildReleased('0.9'), 'dist/main.js')];
    const lab = await TestLab.up(t, { nodes: 1, command });
    await lab.createNetwork('mesh');
    let isDone = false;
    /** Sends queries until the end, and never repeats one. */
    const addClient = async (name: string) => {
      const { path } = (await lab.addEndpoint(t, 'node1', 'mesh', { name })).netns;
      const socket = createSocket('udp4').bind({ fd: openUdpInNetns(path, '127.0.0.1', 0) });
      t.teardown(() => void socket.close());
      const failure = until('the last query', { timeoutMs: 500_000, pollMs: 1 }, async () => {
        socket.send(QUERY, 53, '127.0.0.11');
        const [reply] = await once(socket, 'message', { signal: AbortSignal.timeout(30_000) });
        if (dnsPacket.decode(reply).answers?.length !== 1) throw new Error('no address');
        return isDone;
      }).then(() => undefined, String);
      return async () => ({ failure: await failure, port: listListeners(path, 'tcp')[0]?.port });
    };
    const replace = async (extraFlags: string[]) => {
      await lab.lab.replaceAgent('node1', { extraFlags });
      await until('the manager is back', 120_000, () =>
        lab.call('node1', 'GET', '/nodes').catch(() => false),
      );
    };
    const readOld = await addClient('old');
    await replace([]);
    const readNew = await addClient('new');
    // Other settings need another data process.
    await replace(['--ingress-threads', '3']);
    await lab.addEndpoint(t, 'node1', 'mesh', { name: 'last' });
    isDone = true;
    for (const read of [readOld, readNew])
      t.strictSame(await read(), { failure: undefined, port: REDIRECTED_PORT });
  },
);
