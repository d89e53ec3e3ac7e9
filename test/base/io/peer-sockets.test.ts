/** Real TCP between this thread's namespace and a peer's, which two links connect. */
import dns from 'node:dns';
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { followHostRoutes } from '../../../src/agent/host/route-watch.ts';
import { dialPeer } from '../../../src/base/io/dial-peer.ts';
import {
  onPathChange,
  recheck,
  setPeerTimeouts,
  setSourceChooser,
  watchPeerSocket,
} from '../../../src/base/io/peer-sockets.ts';
import { openTcpListenerInNetns } from '../../../src/dataplane/io/index.ts';
import { enterNewNetns, inside, ip, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { SILENT } from '../../support/storage-model.ts';
import { until } from '../../support/until.ts';

const skip = skipUnless('root', 'nft');
const PEER = { address: '10.9.9.9', port: 7000 };
const LTE = { localAddress: '10.9.1.2', device: 'lte' };
const { signal } = new AbortController();

async function openSite(t: Test) {
  enterNewNetns();
  const far = makeNetns(t);
  far.ip('link', 'set', 'lo', 'up');
  far.ip('address', 'add', PEER.address, 'dev', 'lo');
  for (const [index, link] of ['fibre', 'lte'].entries()) {
    ip('link', 'add', link, 'type', 'veth', 'peer', 'name', link, 'netns', far.name);
    for (const [end, run] of [far.ip, ip].entries()) {
      run('address', 'add', `10.9.${index}.${end + 1}/24`, 'dev', link);
      run('link', 'set', link, 'up');
    }
    ip('route', 'add', 'default', 'via', `10.9.${index}.1`, 'metric', `${index}`);
  }
  const server = createServer().listen({
    fd: openTcpListenerInNetns(far.path, PEER.address, PEER.port),
  });
  await once(server, 'listening');
  const stop = followHostRoutes(SILENT);
  const sockets: Socket[] = [];
  t.teardown(() => {
    stop();
    setSourceChooser(undefined);
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return {
    far,
    async connect(remote = PEER) {
      const [near, [accepted]] = await Promise.all([
        dialPeer(remote, { signal }),
        once(server, 'connection'),
      ]);
      watchPeerSocket(near, 'outbound');
      sockets.push(
        near,
        accepted.on('error', () => {}),
      );
      return { near, accepted: accepted as Socket };
    },
    /** Drops packets in one direction, as they reach the peer. @returns Ends that. */
    drop(match: string) {
      inside(
        far.name,
        'nft',
        `table ip loss { chain in { type filter hook input priority 0; ${match} drop; }; }`,
      );
      return () => inside(far.name, 'nft', 'delete table ip loss');
    },
  };
}

const lossOf = async (socket: Socket) => (await once(socket, 'error'))[0].code;

async function deliver({ near, accepted }: { near: Socket; accepted: Socket }): Promise<string> {
  near.write('hello');
  return String(await once(accepted, 'data'));
}

t.test(
  'a dead path ends on both sides, but a stall or a slow reader does not',
  { skip },
  async (t) => {
    const { connect, drop } = await openSite(t);
    const [dead, stalled, slow] = [await connect(), await connect(), await connect()];
    watchPeerSocket(dead.accepted, 'inbound');
    for (const socket of [dead.near, dead.accepted]) setPeerTimeouts(socket, { deadMs: 1_000 });
    setPeerTimeouts(slow.near, { deadMs: 1 });
    slow.near.end(Buffer.alloc(32 << 20));
    const heal = drop(`tcp sport { ${dead.near.localPort}, ${stalled.near.localPort} }`);
    const delivered = deliver(stalled);
    const losses = [dead.near, dead.accepted].map((socket) => {
      socket.write('unacknowledged');
      return lossOf(socket);
    });
    t.strictSame(await Promise.all(losses), ['ETIMEDOUT', 'ETIMEDOUT']);
    heal();
    t.equal(await delivered, 'hello');
    t.ok(slow.near.writableLength > 0, 'the window was closed all the time');
    await once(slow.accepted.resume(), 'end');
    t.equal(slow.accepted.bytesRead, 32 << 20);
  },
);

t.test("an idle connection follows the host's route to another uplink", { skip }, async (t) => {
  const { connect } = await openSite(t);
  const { near } = await connect();
  ip('route', 'del', 'default', 'dev', 'fibre');
  t.equal(await lossOf(near), 'ENETRESET');
  t.equal((await connect()).near.localAddress, LTE.localAddress);
});

t.test('a new gateway ends only the connections that it breaks', { skip }, async (t) => {
  const { connect, drop, far } = await openSite(t);
  const [broken, working] = [await connect(), await connect()];
  drop(`tcp sport ${broken.near.localPort}`);
  far.ip('address', 'add', '10.9.0.3/24', 'dev', 'fibre');
  ip('route', 'replace', 'default', 'via', '10.9.0.3');
  t.equal(await lossOf(broken.near), 'ETIMEDOUT');
  const listing = () => inside(far.name, 'nsenter', '-n', '-t', `${process.pid}`, 'ss', '-Htno');
  await until('the probes have stopped', 10_000, () => !listing().includes('keepalive'));
  t.equal(await deliver(working), 'hello');
});

t.test(
  'a chosen source moves open and pending connections to its interface',
  { skip },
  async (t) => {
    const { connect, drop } = await openSite(t);
    const { near } = await connect();
    let changes = 0;
    t.teardown(onPathChange(() => changes++));
    drop('iifname fibre');
    const pending = connect();
    await delay(50);
    setSourceChooser(() => ({ ...LTE }));
    recheck();
    t.equal(await lossOf(near), 'ENETRESET');
    const moved = await pending;
    t.equal(moved.accepted.remoteAddress, LTE.localAddress);
    recheck();
    t.equal(await deliver(moved), 'hello', 'an unchanged choice replaces nothing');
    t.equal(changes, 1);
    setSourceChooser(undefined);
    recheck();
    t.equal(await lossOf(moved.near), 'ENETRESET');
  },
);

t.test(
  'a dial reports why it failed, and its owner hears of the next path',
  { skip },
  async (t) => {
    await openSite(t);
    let changes = 0;
    t.teardown(onPathChange(() => changes++));
    for (const [source, code] of [
      [{ ...LTE, device: 'gone' }, 'ENODEV'],
      [{ ...LTE, localAddress: '10.9.1.77' }, 'EADDRNOTAVAIL'],
      [LTE, 'ECONNREFUSED'],
    ] as const) {
      setSourceChooser(() => source);
      await t.rejects(dialPeer({ ...PEER, port: 1 }, { signal }), { code });
    }
    setSourceChooser(undefined);
    recheck();
    t.equal(changes, 1);
  },
);

t.test(
  'a name is dialled at each of its addresses, from the chosen source',
  { skip },
  async (t) => {
    const { connect } = await openSite(t);
    const found = ['10.9.9.8', PEER.address].map((address) => ({ address, family: 4 }));
    t.capture(dns, 'lookup', (_name, _options, done) => done(null, found));
    setSourceChooser((address) => (address === PEER.address ? LTE : undefined));
    const { accepted } = await connect({ ...PEER, address: 'manager.invalid' });
    t.equal(accepted.remoteAddress, LTE.localAddress);
  },
);
