import t from 'tap';
import { deriveIdentityMac } from '../../../../src/dataplane/overlay/io/identity-mac.ts';
import {
  decodeEndpointRecord,
  type EndpointRecord,
  encodeEndpointRecord,
} from '../../../../src/dataplane/overlay/wire/endpoint-record.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import { fc } from '../../../support/properties.ts';

const record: EndpointRecord = {
  version: 1,
  networkId: 'k8s0w3p0ag1e60nyrg1b9z6z5',
  vni: 4097,
  mac: '02:42:0a:00:01:05',
  addresses: ['10.0.1.5/24', 'fd00::5/64'],
  name: 'web.1',
  aliases: ['web'],
  vtepAddress: '192.0.2.1',
  vtepPort: 4789,
  createdAtMs: 1_795_000_000_000,
};

const encode = (value: unknown) => new TextEncoder().encode(JSON.stringify(value));

t.test('a record survives encoding and decoding', async (t) => {
  t.strictSame(decodeEndpointRecord(encodeEndpointRecord(record)), record);
});

t.test('encodes the service and state of a task', async (t) => {
  const service = { id: 'jf2y8ocb4rtjwe8k0g1vvbxs3', name: 'web', taskId: 'x'.repeat(25), slot: 3 };
  for (const state of ['starting', 'ready', 'draining'] as const) {
    const ofTask: EndpointRecord = { ...record, service, state };
    t.strictSame(decodeEndpointRecord(encodeEndpointRecord(ofTask)), ofTask, state);
  }
  t.equal(
    decodeEndpointRecord(encode({ ...record, service: { ...service, slot: -1 } })),
    undefined,
  );
  t.equal(decodeEndpointRecord(encode({ ...record, service: 'web' })), undefined);
  t.equal(decodeEndpointRecord(encode({ ...record, state: 'asleep' }))?.state, 'draining');
  t.equal(decodeEndpointRecord(encode({ ...record, state: 7 })), undefined);
});

t.test('ignores fields of newer versions', async (t) => {
  t.strictSame(decodeEndpointRecord(encode({ ...record, colour: 'blue' })), record);
});

t.test('rejects invalid records', async (t) => {
  const cases: readonly (readonly [string, Record<string, unknown>])[] = [
    ['another version', { version: 2 }],
    ['VNI of 25 bits', { vni: 0x100_0000 }],
    ['fractional VNI', { vni: 1.5 }],
    ['group MAC', { mac: '01:00:5e:00:00:01' }],
    ['zero MAC', { mac: '00:00:00:00:00:00' }],
    ['MAC in capitals, which would not compare equal', { mac: '02:42:0A:00:01:05' }],
    ['no prefix', { addresses: ['10.0.1.5'] }],
    ['prefix too long', { addresses: ['10.0.1.5/33'] }],
    ['address not canonical', { addresses: ['fd00:0::5/64'] }],
    ['mapped address', { addresses: ['::ffff:10.0.1.5/120'] }],
    ['too many addresses', { addresses: Array.from({ length: 9 }, (_, i) => `10.0.1.${i}/24`) }],
    ['host name as VTEP', { vtepAddress: 'example' }],
    ['port 0', { vtepPort: 0 }],
    ['empty name', { name: '' }],
    ['name is missing', { name: undefined }],
    ['negative time', { createdAtMs: -1 }],
    ['too large', { aliases: Array.from({ length: 32 }, () => 'x'.repeat(200)) }],
  ];
  for (const [name, change] of cases)
    t.equal(decodeEndpointRecord(encode({ ...record, ...change })), undefined, name);
  for (const text of ['', '{', '[]', 'null', '1', '{"version":1}'])
    t.equal(decodeEndpointRecord(Buffer.from(text)), undefined, text);
  t.equal(decodeEndpointRecord(Buffer.from([0xff, 0xfe, 0x7b])), undefined, 'not UTF-8');
});

t.test('asserts that encoded records are valid', async (t) => {
  t.throws(() => encodeEndpointRecord({ ...record, vni: -1 }));
  t.throws(() => encodeEndpointRecord({ ...record, aliases: Array(32).fill('x'.repeat(200)) }));
});

t.test('decoding never throws', async () => {
  await fc.assert(
    fc.property(
      fc.oneof(
        fc.uint8Array({ maxLength: 300 }),
        fc.json().map((j) => Buffer.from(j)),
      ),
      (data) => {
        decodeEndpointRecord(data);
        return true;
      },
    ),
    { numRuns: fuzzRuns(500) },
  );
});

t.test('the identity MAC is fixed, and differs between the holders of an address', async (t) => {
  const endpoint = { networkId: 'n', mac: '02:42:0a:00:01:05', name: 'shop.1' };
  const shop = { ...endpoint, service: { id: 'shop' } };
  t.equal(deriveIdentityMac(shop), 'aa:21:5c:5f:e1:97');
  t.equal(deriveIdentityMac(endpoint), '86:75:45:4d:1d:0d');
  t.equal(deriveIdentityMac({ ...shop, name: 'shop.2' }), deriveIdentityMac(shop));
  const macs = [
    shop,
    endpoint,
    { ...endpoint, name: 'shop' },
    { ...shop, service: { id: 'admin' } },
    { ...shop, networkId: 'm' },
    { ...shop, mac: '02:42:0a:00:01:06' },
  ].map(deriveIdentityMac);
  t.equal(new Set(macs).size, macs.length);
  for (const mac of macs) t.match(mac, /^.[26ae](:..){5}$/, 'unicast and locally administered');
});
