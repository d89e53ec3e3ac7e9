import t from 'tap';
import { readAttach } from '../../../src/api/wire/attach-requests.ts';
import { answerDhcp } from '../../../src/data-process/guests/core/lease.ts';
import type { Guest } from '../../../src/data-process/guests/model/guest.ts';
import { decodeDhcpRequest } from '../../../src/data-process/guests/wire/dhcp.ts';
import { attachmentId, Bench, node, nodeId } from '../../control/support.ts';
import { fc } from '../../support/properties.ts';

const mac = '52:54:00:ab:cd:ef';
const GUEST: Guest = {
  tap: 'vm0',
  port: 'port',
  name: 'vm',
  mac,
  mtuBytes: 1450,
  networkId: 'id',
  networkName: 'mesh',
  addresses: ['10.9.0.5/24', 'fd09::5/64'],
  gateways: ['fd09::1/64', '10.9.0.1/24'],
};
const DISCOVER = [53, 1, 1];
const REQUEST = [53, 1, 3];
const ALL = '255.255.255.255';

function ask(
  options: Iterable<number>,
  { client = [0], guest = GUEST, prefixes = [] as string[] } = {},
) {
  const head = Buffer.alloc(240);
  head.set([1, 1, 6]);
  head.set(client, 12);
  head.write(mac.replaceAll(':', ''), 28, 'hex');
  head.set([99, 130, 83, 99], 236);
  const request = decodeDhcpRequest(Buffer.of(...head, ...options));
  const reply = request && answerDhcp(request, guest, prefixes);
  if (reply === undefined) return undefined;
  const { message, to } = reply;
  const values: Record<number, number[]> = {};
  for (let at = 240; message.readUInt8(at) !== 255; at += 2 + message[at + 1]!)
    values[message[at]!] = [
      ...(values[message[at]!] ?? []),
      ...message.subarray(at + 2, at + 2 + message[at + 1]!),
    ];
  return { values, summary: `${values[53]} ${message.subarray(16, 20).join('.')} ${to}` };
}

t.test("BusyBox's client, which ignores the renewal time, gets a short lease", async (t) => {
  const leaseOf = (vendor: string) =>
    Buffer.from(
      ask([...DISCOVER, 60, vendor.length, ...Buffer.from(vendor)])?.values[51] ?? [],
    ).readUInt32BE();
  t.strictSame(['udhcp 1.35.0', 'MSFT 5.0', ''].map(leaseOf), [240, 86_400, 86_400]);
});

t.test('DHCP replies in each state of the client', async (t) => {
  const client = [10, 9, 0, 5];
  for (const [name, reply, expected] of [
    ['discovering', ask([0, ...DISCOVER, 255, 9]), `2 10.9.0.5 ${ALL}`],
    ['rebooting', ask([...REQUEST, 50, 4, ...client]), `5 10.9.0.5 ${ALL}`],
    ['renewing', ask(REQUEST, { client }), '5 10.9.0.5 10.9.0.5'],
    ['informing', ask([53, 1, 8], { client }), '5 0.0.0.0 10.9.0.5'],
    ['an old lease', ask(REQUEST, { client: [10, 9, 0, 6] }), `6 0.0.0.0 ${ALL}`],
    ['another server', ask([...REQUEST, 54, 4, 10, 9, 0, 2]), undefined],
    ['releasing', ask([53, 1, 7], { client }), undefined],
    ['a truncated option', ask([...DISCOVER, 50, 4, 10]), undefined],
    ['another MAC', ask(DISCOVER, { guest: { ...GUEST, mac: '52:54:00:00:00:01' } }), undefined],
  ] as const)
    t.equal(reply?.summary, expected, name);
});

t.test('DHCP options', async (t) => {
  const gateway = [10, 9, 0, 1];
  const withRoutes = (...prefixes: string[]) => ask(DISCOVER, { prefixes })?.values ?? {};
  t.has(withRoutes(), { 1: [255, 255, 255, 0], 6: gateway, 26: [5, 170], 12: [118, 109] });
  t.strictSame(withRoutes('172.16.0.0/12', '::/0')[121], [12, 172, 16, ...gateway]);
  t.equal(withRoutes('172.16.0.0/12', '::/0')[3], undefined);
  t.has(withRoutes('0.0.0.0/0'), { 3: gateway, 121: [0, ...gateway] });
  t.equal(
    withRoutes(...Array.from({ length: 64 }, (_, i) => `192.0.2.${i}/32`))[121]?.length,
    64 * 9,
  );
  t.equal(ask(DISCOVER, { guest: { ...GUEST, name: '$(id)' } })?.values[12], undefined);
});

t.test('random options get a well-formed reply or none', async () => {
  const byte = fc.oneof(fc.nat(8), fc.constantFrom(50, 53, 54, 61, 255));
  await fc.assert(
    fc.property(fc.array(byte, { maxLength: 40 }), (bytes) => {
      const reply = ask([...REQUEST, ...bytes]);
      return (
        decodeDhcpRequest(Buffer.from(bytes)) === undefined &&
        (!reply || /^[256] /.test(reply.summary))
      );
    }),
    { numRuns: 1000 },
  );
});

t.test('the API checks the TAP and the MAC', async (t) => {
  const read = (more: object) =>
    readAttach({ network: 'mesh', target: { kind: 'tap', name: 'vm0' }, ...more });
  t.equal(read({ mac: mac.toUpperCase() }).mac, mac);
  for (const bad of ['', '53:54:00:00:00:01', '00:00:00:00:00:00', `${mac}\n`])
    t.throws(() => read({ mac: bad }), /unicast/);
  t.throws(() => read({ mac: '02:42:0a:00:00:02' }), /reserved/);
  t.throws(() => read({ mac, target: { kind: 'host' } }), /needs a TAP/);
  t.throws(() => read({ ifname: 'eth1' }), /omit ifname/);
  for (const name of ['', '..', 'tap%d', 'x'.repeat(16), 'shoal-flows', 'sht0123456789ab'])
    t.throws(() => read({ target: { kind: 'tap', name } }), /TAP name/, name);
});

t.test('a requested MAC is unique in its network', async (t) => {
  const bench = new Bench();
  bench.do({ kind: 'node_create', node: node(nodeId(1)) });
  const [first, second] = [
    bench.network(1, { attachable: true }),
    bench.network(2, { attachable: true }),
  ];
  const id = bench.attach(1, first, { mac });
  t.equal(bench.state.row('attachment', id)?.mac, mac);
  t.equal(bench.attach(1, first, { mac }), id, 'a repeated request');
  t.throws(() => bench.attach(2, first, { mac }), /already in use by n1/);
  t.throws(() => bench.attach(2, first, { mac: '02:42:0a:00:00:09' }), /reserved/);
  t.ok(bench.attach(3, second, { mac }), 'another network');
  bench.do({ kind: 'attachment_remove', id: attachmentId(1) });
  t.ok(bench.attach(2, first, { mac }), 'after its release');
});
