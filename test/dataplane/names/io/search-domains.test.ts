import { Resolver } from 'node:dns/promises';
import { encode, TRUNCATED_RESPONSE } from 'dns-packet';
import t from 'tap';
import { qualifyName, searchAddresses } from '../../../../src/dataplane/names/io/search-domains.ts';
import { decodeAddresses } from '../../../../src/dataplane/names/wire/dns.ts';
import { freePort } from '../../../support/free-port.ts';
import { fc } from '../../../support/properties.ts';
import { openSearchingResolver, SEARCH_CASES } from './search-fixture.ts';

const skip = process.platform !== 'linux' && 'needs Linux';
const FOUND = encode({
  type: 'response',
  questions: [{ name: 'nas.a', type: 'A' }],
  answers: [
    { name: 'nas.a', type: 'CNAME', data: 'box.a' },
    { name: 'box.a', type: 'A', data: '192.0.2.1' },
  ],
});

t.test('a client that does not search gets names in search domains', { skip }, async (t) => {
  const port = await freePort();
  const { asked } = await openSearchingResolver(t, '127.0.0.1', port);
  const client = new Resolver();
  client.setServers([`127.0.0.1:${port}`]);
  for (const [name, expected, why] of SEARCH_CASES) {
    const lookups = [client.resolve4(name), client.resolve6(name)];
    t.strictSame(
      (await Promise.all(lookups.map((one) => one.catch(() => [])))).flat(),
      expected,
      why,
    );
  }
  t.notMatch(asked.join(), /web/, 'service names stay local');
  await t.rejects(client.resolve4('nothing'), { code: 'ENOTFOUND' });
});

t.test('a timeout ends the search, and truncation switches to TCP', async (t) => {
  const search = {
    name: 'nas',
    type: 'A',
    response: encode({ flags: 3 }),
    domains: ['a', 'b'],
  } as const;
  const responses = [undefined, FOUND];
  t.equal(await searchAddresses(search, async () => responses.shift()), undefined);
  const truncated = encode({ flags: TRUNCATED_RESPONSE });
  t.strictSame(
    await searchAddresses(search, async (_, transport) =>
      transport === 'udp' ? truncated : FOUND,
    ),
    [
      { type: 'CNAME', target: 'box.a' },
      { type: 'A', name: 'box.a', address: '192.0.2.1' },
    ],
  );
  t.strictSame(qualifyName('nas', ['.', 'a..b', 'x'.repeat(64), 'A.']), ['nas.a']);
});

t.test('a corrupt response yields only valid addresses', async () => {
  const position = fc.nat(FOUND.length - 1);
  await fc.assert(
    fc.property(position, fc.nat(255), fc.nat(8), (at, byte, cut) => {
      const corrupt = Buffer.from(FOUND)
        .fill(byte, at, at + 1)
        .subarray(0, FOUND.length - cut);
      return decodeAddresses(corrupt, 'A').every(({ address }) => /^[\d.]+$/.test(address));
    }),
    { numRuns: 1000 },
  );
});
