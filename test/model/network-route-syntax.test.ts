import t from 'tap';
import { parseCidr } from '../../src/control/store/core/ip.ts';
import { formatRoute, parseRoutes } from '../../src/model/network-route-syntax.ts';
import { fc } from '../support/properties.ts';

function normalize(text: string): string {
  const parsed = parseRoutes(text);
  return 'error' in parsed ? `error: ${parsed.error}` : parsed.routes.map(formatRoute).join(', ');
}

const hostRoutes = (count: number) =>
  Array.from({ length: count }, (_, n) => `10.1.0.${n}/32 via a`).join(', ');

t.test('valid routes have one canonical form', async (t) => {
  const cases: readonly (readonly [string, string?])[] = [
    [''],
    ['192.168.1.0/24 via edge1 edge2.example.org, 0.0.0.0/0 via role=egress from 203.0.113.7'],
    ['0.0.0.0/1 via a, 128.0.0.0/1 via a, ::/0 via egress= 1 2 3 4 5 6 7'],
    [hostRoutes(64)],
    ['192.168.1.5 via a a', '192.168.1.5/32 via a'],
    ['2001:DB8:0::/48 via a from 2001:db8:0::7', '2001:db8::/48 via a from 2001:db8::7'],
    ['\ufeff10.1.0.0/16\tvia\u00a0a,\r\n\r\n ::/0  via b\n', '10.1.0.0/16 via a, ::/0 via b'],
  ];
  for (const [text, wanted = text] of cases) t.equal(normalize(text), wanted);
});

t.test('an invalid route is explained', async (t) => {
  const cases = [
    ['192.168.1.0/24', /is not a route: write PREFIX via/],
    ['192.168.1.0/24 via a,b', /'b' is not a route.*spaces between the nodes/],
    ['192.168.1.0/24 via from 192.0.2.1', /is not a route/],
    ['192.168.1.0/24 via a from', /is not a route/],
    ['192.168.1.5/24 via a', /host bits set: write 192.168.1.0\/24 .* 192.168.1.5\/32/],
    ['default via a', /0.0.0.0\/0 for a default route/],
    ['010.0.0.0/8 via a', /not a prefix/],
    ['10.0.0.0/33 via a', /not a prefix/],
    ['::ffff:10.0.0.0/104 via a', /not a prefix/],
    ['127.0.0.11 via a', /loopback/],
    ['::1 via a', /loopback/],
    ['239.0.0.0/8 via a', /multicast/],
    ['ff02::/16 via a', /multicast/],
    ['fe80::/64 via a', /link-local/],
    ['10.1.0.0/16 via 10.1.0.1', /is an address: name a node/],
    ['10.1.0.0/16 via node.labels.a==b', /not a gateway/],
    ['10.1.0.0/16 via a 10.2.0.0/16 via b', /separate routes with commas/],
    ['10.1.0.0/16 via a, 10.1.0.0/16 via b', /two routes/],
    ['10.1.0.0/16 via a from 2001:db8::1', /unicast IPv4 address/],
    ['10.1.0.0/16 via 1 2 3 4 5 6 7 8 9', /more than 8 gateways/],
    [hostRoutes(65), /at most 64 routes/],
  ] as const;
  for (const [text, wanted] of cases) t.match(normalize(text), wanted);
});

t.test('mutated routes give a printable error, or routes that round-trip', async (t) => {
  const route = fc
    .tuple(fc.oneof(fc.ipV4(), fc.ipV6(), fc.constant('::')), fc.option(fc.nat(130), { freq: 2 }))
    .map(([ip, bits]) => `${ip}${bits === null ? '' : `/${bits}`} via a b=c`);
  const noise = fc.oneof(
    fc.string({ unit: 'binary', maxLength: 3 }),
    fc.constantFrom('', ',', '%', '::', '/', ' from 192.0.2.1', ' via ', '\u001b'),
  );
  const edits = await fc.sample(fc.tuple(route, fc.nat(60), noise), { seed: 1, numRuns: 1_000 });
  const texts = edits.map(([text, at, added]) => text.slice(0, at) + added + text.slice(at));
  const results = texts.map(normalize);
  const valid = results.filter((text) => !text.startsWith('error'));
  t.ok(valid.length > 50 && valid.length < 950, 'both outcomes occur');
  t.strictSame(
    results.filter((text) => !/^[\x20-\x7e]{1,300}$/.test(text)),
    [],
  );
  t.strictSame(
    valid.filter((text) => normalize(text) !== text || !parseCidr(text.split(' ')[0] ?? '')),
    [],
  );
});
