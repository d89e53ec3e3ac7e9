import { execFile, spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../../src/base/logger.ts';
import { openTcpListenerInNetns, openUdpInNetns } from '../../../../src/dataplane/io/netns.ts';
import { listBoundSockets } from '../../../../src/dataplane/io/socket-table.ts';
import { LoopGuard, NameIndex, NameServer } from '../../../../src/dataplane/names/index.ts';
import { enterNewNetns } from '../../../support/netns-fixture.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';

const skip = skipUnless('root', 'ip', 'dig', 'dnsmasq');
if (!skip) enterNewNetns();

const [SHOAL, CACHE, STUB, PROVIDER] = ['127.0.0.11', '127.0.0.2', '127.0.0.53', '127.0.0.9'];
const NAMES = new NameIndex([
  { network: 'mesh', entries: [{ name: 'web', aliases: [], addresses: ['10.0.0.2'] }] },
]);

async function dig(server: string, ...args: string[]): Promise<string> {
  const all = ['+tries=1', '+time=20', `@${server}`, ...args];
  return (await promisify(execFile)('dig', all)).stdout;
}

async function startDnsmasq(t: Test, address: string, ...flags: string[]) {
  const fixed = ['-k', '-C', '/dev/null', '-R', '-h', '-z', '--pid-file=', '--cache-size=0'];
  const child = spawn('dnsmasq', [...fixed, '-a', address, ...flags], { stdio: 'ignore' });
  const exited = once(child, 'exit');
  const stop = async () => void (child.kill('SIGKILL') && (await exited));
  t.teardown(stop);
  await until('dnsmasq listens', 20_000, () =>
    dig(address, 'version.bind', 'CH', 'TXT').catch(() => false),
  );
  return stop;
}

const startProvider = (t: Test) =>
  startDnsmasq(t, PROVIDER, '--local=/#/', '--host-record=shop.example,192.0.2.7');

async function openResolver(t: Test, upstreams: string[], resolvedServers: string[] = []) {
  const server = await NameServer.open({
    udpFd: openUdpInNetns(undefined, SHOAL, 53),
    tcpFd: openTcpListenerInNetns(undefined, SHOAL, 53),
    names: NAMES,
    upstreams,
    loopGuard: new LoopGuard(listBoundSockets, () => resolvedServers),
    seed: 1,
    log: silentLogger,
  });
  t.teardown(() => server.close());
  return () => server.stats().queriesUdp + server.stats().queriesTcp;
}

for (const transport of ['+notcp', '+tcp']) {
  t.test(`a cache that is its own upstream is refused: ${transport}`, { skip }, async (t) => {
    const countQueries = await openResolver(t, [CACHE]);
    for (const run of ['first', 'restarted']) {
      const stop = await startDnsmasq(t, CACHE, `--server=${SHOAL}`);
      const before = countQueries();
      t.match(await dig(CACHE, transport, 'shop.example'), /status: REFUSED/, run);
      t.ok(countQueries() - before <= 2, 'the cache repeats a refused query once at most');
      t.match(await dig(CACHE, transport, 'web'), /10\.0\.0\.2/, 'it gets overlay names');
      await stop();
    }
  });

  t.test(`only the sender is skipped: ${transport}`, { skip }, async (t) => {
    await startProvider(t);
    await startDnsmasq(t, CACHE, `--server=${SHOAL}`, '--host-record=printer.example,192.0.2.8');
    const countQueries = await openResolver(t, [CACHE, PROVIDER]);
    t.match(await dig(CACHE, transport, 'shop.example'), /192\.0\.2\.7/);
    t.equal(countQueries(), 1);
    t.match(await dig(SHOAL, transport, 'printer.example'), /192\.0\.2\.8/, 'others use the cache');
    const replies = await Promise.all([1, 2, 3].map(() => dig(SHOAL, transport, 'no.example')));
    for (const reply of replies) t.match(reply, /status: NXDOMAIN/, 'also for one name together');
  });
}

t.test("the stub's queries go to its own servers, past other caches", { skip }, async (t) => {
  await startProvider(t);
  await startDnsmasq(t, STUB, `--server=${SHOAL}`);
  await startDnsmasq(t, CACHE, `--server=${STUB}`);
  const countQueries = await openResolver(t, [CACHE], [PROVIDER]);
  t.match(await dig(CACHE, 'shop.example'), /192\.0\.2\.7/);
  t.equal(countQueries(), 1);
});

t.test('a query whose sender has gone is not forwarded', { skip }, async (t) => {
  await startProvider(t);
  const socket = createSocket('udp4');
  await once(socket.bind(0, '127.0.0.1'), 'listening');
  const sender = { ...socket.address(), transport: 'udp' } as const;
  const choose = (from = sender) =>
    new LoopGuard(listBoundSockets).chooseUpstreams([PROVIDER], from);
  t.strictSame(await choose(), [PROVIDER]);
  await once(socket.close(), 'close');
  t.strictSame(await choose(), []);
  t.strictSame(await choose({ ...sender, address: '172.17.0.2' }), [PROVIDER], 'unless translated');
});
