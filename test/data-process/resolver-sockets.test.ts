import { closeSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { sourceHash } from '../../scripts/bpf.mjs';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { silentLogger as log } from '../../src/base/logger.ts';
import { REDIRECTED_PORT, ResolverSockets } from '../../src/data-process/resolver-sockets.ts';
import {
  addressFamily,
  bindSocket,
  duplicate,
  InheritedSockets,
  inNetns,
  listeningSockets,
  netnsIdentity,
  openSocket,
  openTcpListenerInNetns,
  openUdpInNetns,
  SOCK,
} from '../../src/dataplane/io/index.ts';
import { NameIndex, NameServer } from '../../src/dataplane/names/index.ts';
import { must, start } from '../e2e/support/process.ts';
import { skipWithoutBpf } from '../support/bpf.ts';
import { makeNetns } from '../support/netns-fixture.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

const skip = skipUnless('root', 'dig', 'ss') || skipWithoutBpf();
const [FIRST, SECOND] = ['127.0.0.11', '127.0.0.12'];

/** Each resolver of this namespace resolves `web` to its own address. */
function openNamespace(t: Test) {
  const { path } = makeNetns(t);
  const inside = ['nsenter', `--net=${path}`];
  const open = async (address: string, inherited = new InheritedSockets([])) => {
    const sockets = new ResolverSockets(inherited, log);
    const entries = [{ name: 'web', aliases: [], addresses: [address] }];
    const server = await NameServer.open({
      ...sockets.open(netnsIdentity(path), path, address),
      names: new NameIndex([{ network: 'mesh', entries }]),
      upstreams: [],
      seed: 1,
      log,
    });
    inherited.close();
    t.teardown(() => server.close());
    return { server, sockets };
  };
  /** Returns the results over UDP and TCP. */
  const ask = (server: string, name = 'web') =>
    Promise.all(
      ['+notcp', '+tcp'].map(async (flag) =>
        (
          await must([...inside, 'dig', `@${server}`, flag, '+short', '+tries=1', '+time=20', name])
        ).trim(),
      ),
    );
  const untilQueued = () =>
    until('both queries wait', 15_000, async () => {
      const sockets = await must([...inside, 'ss', '-Hltun']);
      return sockets.match(/(UNCONN|LISTEN) +[1-9]/g)?.length === 2;
    });
  return { path, inside, open, ask, untilQueued };
}

t.test('the committed bytecode matches its source', async (t) => {
  const folder = join(packageRoot(), 'src/dataplane/names');
  t.match(readFileSync(join(folder, 'wire/bytecode.ts'), 'utf8'), sourceHash(join(folder, 'bpf')));
});

for (const wildcard of ['0.0.0.0', '::'])
  t.test(`a program binds port 53 on ${wildcard} without options`, { skip }, async (t) => {
    const { path, open, ask } = openNamespace(t);
    for (const address of [FIRST, SECOND]) await open(address);
    for (const type of [SOCK.DGRAM, SOCK.STREAM]) {
      const fd = inNetns(path, () => openSocket(addressFamily(wildcard), type));
      t.teardown(() => closeSync(fd));
      bindSocket(fd, wildcard, 53);
    }
    for (const address of [FIRST, SECOND]) t.strictSame(await ask(address), [address, address]);
  });

t.test(
  'dnsmasq serves, and forwards to the resolver',
  { skip: skip || skipUnless('dnsmasq') },
  async (t) => {
    const { inside, open, ask } = openNamespace(t);
    await open(FIRST);
    const options = `-d -C /dev/null --no-resolv --no-hosts -c 0 -S ${FIRST} -A /own.test/127.0.0.9`;
    start(t, [...inside, 'dnsmasq', ...options.split(' ')]);
    await until('dnsmasq responds', 30_000, () => ask('127.0.0.1').catch(() => false));
    for (const address of ['127.0.0.1', '::1']) {
      t.strictSame(await ask(address, 'own.test'), ['127.0.0.9', '127.0.0.9']);
      t.strictSame(await ask(address), [FIRST, FIRST]);
    }
  },
);

t.test('queries wait for a successor', { skip }, async (t) => {
  const { open, ask, untilQueued } = openNamespace(t);
  const { server, sockets } = await open(FIRST);
  const inherited = new InheritedSockets(
    [...(await listeningSockets()), ...sockets.attachmentFds].map(duplicate),
  );
  await server.close();
  const asked = ask(FIRST);
  await untilQueued();
  await open(FIRST, inherited);
  t.strictSame(await asked, [FIRST, FIRST]);
  t.strictSame(await ask(FIRST), [FIRST, FIRST]);
});

t.test("a predecessor's sockets on port 53 stay in use", { skip }, async (t) => {
  const { path, open, ask, untilQueued } = openNamespace(t);
  const fds = [openUdpInNetns(path, FIRST, 53), openTcpListenerInNetns(path, FIRST, 53)];
  const asked = ask(FIRST);
  await untilQueued();
  await open(FIRST, new InheritedSockets(fds));
  t.strictSame(await asked, [FIRST, FIRST]);
});

t.test('falls back to port 53, and leaks no descriptor either way', { skip }, async (t) => {
  const { path, open, ask } = openNamespace(t);
  const taken = openTcpListenerInNetns(path, FIRST, REDIRECTED_PORT);
  t.teardown(() => closeSync(taken));
  const before = readdirSync('/proc/self/fd').length;
  for (const address of [FIRST, SECOND]) {
    const { server, sockets } = await open(address);
    t.equal(sockets.attachmentFds.size, address === FIRST ? 0 : 1);
    t.strictSame(await ask(address), [address, address]);
    await server.close();
  }
  t.equal(readdirSync('/proc/self/fd').length, before);
});
