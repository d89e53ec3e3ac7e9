import t from 'tap';
import { parseRoutes } from '../../../src/agent/host/routes.js';
import { parseCidr } from '../../../src/control/store/core/ip.js';
import { fc } from '../../support/properties.js';

const TABLE = `Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
eth0 00000000 0100000A 0003 0 0 100 00000000 0 0 0
tun0 00000080 0100080A 0003 0 0 0 00000080 0 0 0
tun0 0000000A 0100080A 0003 0 0 0 000000FF 0 0 0
tun0 0004A8C0 0100080A 0003 0 0 0 00FCFFFF 0 0 0
eth0 0000000A 00000000 0001 0 0 100 00FFFFFF 0 0 0
wlan0 0000000A 00000000 0001 0 0 600 00FFFFFF 0 0 0
tun0 0100080A 00000000 0005 0 0 0 FFFFFFFF 0 0 0
* 0005000A 00000000 0201 0 0 0 00FFFFFF 0 0 0
own 0001000A 00000000 0001 0 0 0 00FFFFFF 0 0 0
`.replaceAll(' ', '\t');

t.test('lists routes to particular networks, connected ones first', async (t) => {
  t.strictSame(parseRoutes(TABLE, new Set(['own'])), [
    '10.0.0.0/24',
    '10.8.0.1/32',
    '192.168.4.0/22',
  ]);
});

t.test('a damaged table yields only valid blocks', async (t) => {
  const edits = fc.sample(fc.tuple(fc.nat(TABLE.length), fc.nat(9), fc.string()), {
    seed: 1,
    numRuns: 2000,
  });
  const routes = edits.flatMap(([at, length, text]) =>
    parseRoutes(TABLE.slice(0, at) + text + TABLE.slice(at + length), new Set()),
  );
  t.strictSame(
    routes.filter((route) => !parseCidr(route)),
    [],
  );
});
