import t from 'tap';
import { parseGateways, parseRoutes } from '../../../src/agent/host/routes.ts';
import { parseCidr } from '../../../src/control/store/core/ip.ts';
import { deriveSurroundings, SURROUNDINGS_MAX } from '../../../src/model/surroundings.ts';
import { fc } from '../../support/properties.ts';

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

t.test('lists the gateways of all routes once', async (t) => {
  t.strictSame(parseGateways(TABLE, new Set()), ['10.0.0.1', '10.8.0.1']);
  t.strictSame(parseGateways(TABLE, new Set(['tun0'])), ['10.0.0.1']);
});

t.test('the surroundings are the private sites that the host uses', async (t) => {
  const host = {
    addresses: ['127.0.0.1', '10.0.5.10', '198.51.100.7', 'fd00::1'],
    gateways: ['172.31.1.1', '198.51.100.1'],
    dnsServers: ['127.0.0.53', '10.2.0.2', '10.2.0.2', '10.2', '999.0.0.1'],
    remote: ['10.3.9.9', '10.4.1.0/24', '10.16.0.0/12', '10.0.0.0/8', '0.0.0.0/0', '203.0.113.9'],
  };
  t.strictSame(deriveSurroundings(host), {
    gateways: ['172.31.1.1'],
    dnsServers: ['10.2.0.2'],
    subnets: [
      '10.0.0.0/16',
      '10.16.0.0/12',
      '10.2.0.0/16',
      '10.3.0.0/16',
      '10.4.0.0/16',
      '172.31.0.0/16',
    ],
  });
  const remote = Array.from({ length: 256 }, (_, n) => `10.${255 - n}.0.1`);
  const { subnets } = deriveSurroundings({ ...host, remote });
  t.equal(subnets.length, SURROUNDINGS_MAX);
  t.ok(subnets.includes('10.0.0.0/16'), "many peers do not displace the host's own site");
});

t.test('a damaged table yields only valid blocks', async (t) => {
  const edits = await fc.sample(fc.tuple(fc.nat(TABLE.length), fc.nat(9), fc.string()), {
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
