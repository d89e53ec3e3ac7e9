import { closeSync } from 'node:fs';
import t from 'tap';
import { openTcpListenerInNetns } from '../../../src/dataplane/io/index.ts';
import { listTcpListeners } from '../../../src/dataplane/io/netlink/tcp-diag.ts';
import {
  countClientsIn,
  listClientsIn,
  listeningPorts,
  listeningPortsIn,
} from '../../../src/dataplane/io/socket-table.ts';
import { inside, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

t.test('reads listening ports from /proc/net, except on loopback', async (t) => {
  const table = [
    '  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode',
    '   0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1 0 100 0 0 10 0',
    '   1: 0100007F:0051 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 2 1 0 100 0 0 10 0',
    '   2: 0500000A:01BB 0600000A:C001 01 00000000:00000000 00:00000000 00000000     0        0 3 1 0 100 0 0 10 0',
    '   3: 00000000000000000000000000000000:1F90 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 4',
    '   4: 00000000000000000000000001000000:1F91 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 5',
    '   5: 0000000000000000FFFF00000100007F:1F92 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 6',
  ].join('\n');
  t.strictSame([...listeningPortsIn(table, '0A')], [80, 8080]);
  t.strictSame([...listeningPortsIn('', '0A')], []);
});

t.test('sock_diag finds the listeners of /proc/net', { skip: skipUnless('root') }, async (t) => {
  const netns = makeNetns(t);
  netns.ip('link', 'set', 'lo', 'up');
  for (const cidr of ['10.0.0.1/24', 'fd00::1/64']) netns.ip('addr', 'add', cidr, 'dev', 'lo');
  const addresses = ['0.0.0.0', '10.0.0.1', '::', 'fd00::1', '127.0.0.1', '::1', '127.0.0.11'];
  for (const [index, address] of addresses.entries()) {
    const fd = openTcpListenerInNetns(netns.path, address, 8000 + index);
    t.teardown(() => closeSync(fd));
  }
  t.equal(listTcpListeners(netns.path).length, addresses.length);
  const table = inside(netns.name, 'cat', '/proc/net/tcp', '/proc/net/tcp6');
  for (const [withLoopback, wanted] of [
    [false, [8000, 8001, 8002, 8003]],
    [true, [8000, 8001, 8002, 8003, 8004, 8005]],
  ] as const) {
    t.strictSame([...listeningPorts(netns.path, 'tcp', withLoopback)].sort(), wanted);
    t.strictSame([...listeningPortsIn(table, '0A', withLoopback)].sort(), wanted);
  }
  t.throws(() => listeningPorts(`${netns.path}-gone`, 'tcp'), { code: 'NETNS_NOT_FOUND' });
});

t.test('counts the connections to listening ports, and not those that a task opens', async (t) => {
  const sockets = [
    '00000000:0050 00000000:0000 0A',
    '0501000A:0050 0601000A:9C40 01',
    '0501000A:0050 0601000A:9C41 03',
    '0501000A:0050 0601000A:9C42 06',
    '0501000A:9C43 0701000A:1538 01',
    '0100007F:0050 0100007F:9C44 01',
  ];
  const table = sockets.map((socket, i) => `   ${i}: ${socket} 00000000:00000000\n`).join('');
  t.strictSame(countClientsIn(table), { open: 2, closed: 1 });
});

t.test('lists the open connections to listening ports with both addresses', async (t) => {
  const table = [
    '00000000:0050 00000000:0000 0A',
    '0501000A:0050 0601000A:9C40 01',
    '0501000A:0050 0601000A:9C41 06',
    '0501000A:9C42 0601000A:0050 01',
    '010000FD000000000000000005000000:0050 010000FD000000000000000006000000:9C43 08',
  ].map((line, i) => `   ${i}: ${line} 0:0`);
  const [v4, v6] = [
    [0, 0, 0xffff],
    [0xfd00_0001 | 0, 0, 0],
  ] as const;
  t.strictSame(listClientsIn(table.join('\n')), [
    { words: [...v4, 0x0a00_0105, ...v4, 0x0a00_0106], port: 80, peerPort: 40_000 },
    { words: [...v6, 5, ...v6, 6], port: 80, peerPort: 40_003 },
  ]);
});
