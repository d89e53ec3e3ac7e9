import t from 'tap';
import { countClientsIn, listeningPortsIn } from '../../../src/dataplane/io/netns.js';

t.test('reads listening ports from /proc/net, except on loopback', async (t) => {
  const table = [
    '  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode',
    '   0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1 0 100 0 0 10 0',
    '   1: 0100007F:0051 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 2 1 0 100 0 0 10 0',
    '   2: 0500000A:01BB 0600000A:C001 01 00000000:00000000 00:00000000 00000000     0        0 3 1 0 100 0 0 10 0',
    '   3: 00000000000000000000000000000000:1F90 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 4',
    '   4: 00000000000000000000000001000000:1F91 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 5',
  ].join('\n');
  t.strictSame([...listeningPortsIn(table, '0A')], [80, 8080]);
  t.strictSame([...listeningPortsIn('', '0A')], []);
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
