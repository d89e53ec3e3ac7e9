import { spawnSync } from 'node:child_process';
import { closeSync, readSync, writeSync } from 'node:fs';
import t from 'tap';
import { configureLink, deleteLink } from '../../../src/dataplane/io/link.ts';
import {
  freeLinkName,
  inNetns,
  linkNames,
  netnsIdentity,
  netnsPathOf,
  netnsPathOfPid,
  openTcpListenerInNetns,
  openUdpInNetns,
} from '../../../src/dataplane/io/netns.ts';
import { SysError } from '../../../src/dataplane/io/sys.ts';
import { openTap, VNET_HEADER_BYTES } from '../../../src/dataplane/io/tap.ts';
import { makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root');

function errorOf(work: () => unknown): SysError {
  try {
    work();
  } catch (error) {
    if (error instanceof SysError) return error;
    throw error;
  }
  throw new Error('no error');
}

t.test('creates a TAP in the given namespace only', { skip }, async (t) => {
  const netns = makeNetns(t);
  const before = linkNames(undefined);
  const fd = openTap({ netns: netns.path, name: 'eth0', offloads: true, persist: false });
  t.ok(linkNames(netns.path).includes('eth0'));
  t.strictSame(linkNames(undefined), before, 'no new link in this namespace');
  closeSync(fd);
  t.notOk(linkNames(netns.path).includes('eth0'), 'not persistent by default');
});

t.test('reopens a persistent TAP', { skip }, async (t) => {
  const netns = makeNetns(t);
  const options = { netns: netns.path, name: 'eth3', offloads: true, persist: true };
  const first = openTap(options);
  t.match(errorOf(() => openTap(options)).detail, { code: 'SYS_CALL_FAILED', errno: 'EBUSY' });
  const index = netns.ip('-o', 'link', 'show', 'eth3').split(':')[0];
  closeSync(first);
  t.ok(linkNames(netns.path).includes('eth3'), 'still exists');
  const second = openTap(options);
  t.equal(netns.ip('-o', 'link', 'show', 'eth3').split(':')[0], index, 'the same link');
  closeSync(second);
  await deleteLink(netns.path, 'eth3');
  t.notOk(linkNames(netns.path).includes('eth3'));
  await deleteLink(netns.path, 'eth3');
  t.pass('deleting a missing link is no error');
});

t.test('reads and writes frames with virtio-net headers', { skip }, async (t) => {
  const netns = makeNetns(t);
  const fd = openTap({ netns: netns.path, name: 'eth0', offloads: false, persist: false });
  t.teardown(() => closeSync(fd));
  netns.ip('link', 'set', 'dev', 'eth0', 'arp', 'off');
  netns.ip('link', 'set', 'dev', 'eth0', 'addrgenmode', 'none');
  await configureLink(netns.path, {
    name: 'eth0',
    mac: '02:42:0a:09:00:02',
    mtuBytes: 1450,
    addresses: ['10.9.0.2/24'],
    transmitQueueLength: 777,
  });
  netns.ip('neigh', 'replace', '10.9.0.3', 'lladdr', '02:42:0a:09:00:03', 'dev', 'eth0');
  const script = 'echo hello > /dev/udp/10.9.0.3/9';
  spawnSync('nsenter', [`--net=${netns.path}`, 'bash', '-c', script]);
  const buffer = Buffer.alloc(4096);
  let found = false;
  for (let i = 0; i < 16 && !found; i++) {
    const length = readSync(fd, buffer);
    found = buffer.subarray(VNET_HEADER_BYTES, length).toString('latin1').includes('hello');
    if (found)
      t.equal(buffer.toString('hex', VNET_HEADER_BYTES, VNET_HEADER_BYTES + 6), '02420a090003');
  }
  t.ok(found, 'the datagram was read from the TAP');
  t.equal(writeSync(fd, Buffer.alloc(VNET_HEADER_BYTES + 60)), VNET_HEADER_BYTES + 60);
});

t.test('configures MAC, MTU and addresses of a link idempotently', { skip }, async (t) => {
  const netns = makeNetns(t);
  const fd = openTap({ netns: netns.path, name: 'eth0', offloads: true, persist: false });
  t.teardown(() => closeSync(fd));
  const config = {
    name: 'eth0',
    mac: '02:42:0a:09:00:02',
    mtuBytes: 1400,
    addresses: ['10.9.0.2/24', 'fd00:9::2/64'],
    transmitQueueLength: 512,
  };
  await configureLink(netns.path, config);
  await configureLink(netns.path, config);
  const [link] = JSON.parse(netns.ip('-j', 'addr', 'show', 'dev', 'eth0'));
  t.match(link, { address: '02:42:0a:09:00:02', mtu: 1400, txqlen: 512 });
  t.ok(link.flags.includes('UP'));
  const addresses = link.addr_info.map(
    (a: { local: string; prefixlen: number }) => `${a.local}/${a.prefixlen}`,
  );
  t.ok(addresses.includes('10.9.0.2/24') && addresses.includes('fd00:9::2/64'));
  t.notMatch(netns.ip('-6', 'addr', 'show', 'scope', 'global'), /tentative/, 'not tentative');
  t.notMatch(netns.ip('route'), /default/, 'no default route');
  t.match(netns.ip('addr', 'show', 'dev', 'lo'), /127\.0\.0\.1/);
});

t.test('errors contain the failed command and its reason', { skip }, async (t) => {
  const netns = makeNetns(t);
  await t.rejects(configureLink(netns.path, { name: 'eth7', mtuBytes: 1400 }), {
    message: /^find link eth7: ENODEV$/,
  });
  await t.rejects(configureLink('/run/netns/shl-none', { name: 'eth0' }), {
    message: /shl-none does not exist/,
  });
});

t.test('finds the first free link name', { skip }, async (t) => {
  const netns = makeNetns(t);
  t.equal(freeLinkName(netns.path), 'eth0');
  netns.ip('link', 'add', 'eth0', 'type', 'bridge');
  netns.ip('link', 'add', 'eth2', 'type', 'bridge');
  t.equal(freeLinkName(netns.path), 'eth1');
});

t.test('describes missing and invalid namespaces', { skip }, async (t) => {
  const gone = errorOf(() => inNetns(netnsPathOf('shl-none'), () => 0));
  t.equal(gone.code, 'NETNS_NOT_FOUND');
  t.equal(gone.message, 'network namespace /run/netns/shl-none does not exist');
  t.equal(
    errorOf(() => netnsIdentity(netnsPathOfPid(0x3fffffff))).message,
    'process 1073741823 does not exist',
  );
  t.equal(errorOf(() => inNetns('/etc/passwd', () => 0)).code, 'NETNS_INVALID');
  t.equal(errorOf(() => netnsIdentity('/etc/passwd')).code, 'NETNS_INVALID');
});

t.test('returns to the original namespace, also after errors', { skip }, async (t) => {
  const netns = makeNetns(t);
  const home = netnsIdentity('/proc/thread-self/ns/net');
  t.equal(
    inNetns(netns.path, () => netnsIdentity('/proc/thread-self/ns/net')),
    netnsIdentity(netns.path),
  );
  t.throws(() =>
    inNetns(netns.path, () => {
      throw new Error('no');
    }),
  );
  t.throws(() => openTap({ netns: netns.path, name: 'lo', offloads: false, persist: false }));
  t.equal(netnsIdentity('/proc/thread-self/ns/net'), home);
});

t.test('binds IPv4 and IPv6 sockets in a namespace', { skip }, async (t) => {
  const netns = makeNetns(t);
  const fds = [
    openUdpInNetns(netns.path, '127.0.0.11', 53),
    openTcpListenerInNetns(netns.path, '127.0.0.11', 53),
    openUdpInNetns(netns.path, '::1', 5353),
    openTcpListenerInNetns(netns.path, '::1', 5353),
  ];
  t.match(errorOf(() => openTcpListenerInNetns(netns.path, '127.0.0.11', 53)).detail, {
    errno: 'EADDRINUSE',
  });
  for (const fd of fds) closeSync(fd);
});
