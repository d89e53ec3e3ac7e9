import { type Answer, decode, encode, type Packet } from 'dns-packet';
import t from 'tap';
import { AnswerCache, CACHE_BYTES_MAX } from '../../../../src/dataplane/names/core/answer-cache.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import { fc } from '../../../support/properties.ts';

const [SERVFAIL, NXDOMAIN, CHECKING_DISABLED, TRUNCATED, DNSSEC_OK] = [2, 3, 0x10, 0x200, 0x8000];
const name = 'www.example.test';
const questions = [{ name, type: 'A' as const }];
const queryOf = (more: Packet = {}) => encode({ type: 'query', id: 1, questions, ...more });
const responseOf = (more: Packet) => encode({ type: 'response', id: 1, questions, ...more });
const address = (ttl: number): Answer => ({ name, type: 'A', ttl, data: '192.0.2.1' });
const alias = (ttl: number): Answer => ({ name, type: 'CNAME', ttl, data: 'cdn.test' });
const soa = (ttl: number, minimum: number): Answer => ({
  name: 'test',
  type: 'SOA',
  ttl,
  data: { mname: 'a', rname: 'b', minimum },
});
const opt = (more = {}) =>
  ({ name: '.', type: 'OPT', udpPayloadSize: 1232, flags: 0, ...more }) as Answer;

function cacheOf(response: Buffer): AnswerCache {
  const cache = new AnswerCache();
  cache.set('scope', queryOf(), response, 0);
  return cache;
}

t.test('keeps a response for its shortest TTL, and only if it may', async (t) => {
  const cases: [what: string, response: Packet, seconds: number][] = [
    ['an address', { answers: [address(7)] }, 7],
    ['a long TTL', { answers: [address(86_400)] }, 30],
    ['a chain', { answers: [alias(3), address(20)] }, 3],
    ['an additional record', { answers: [address(20)], additionals: [address(2), opt()] }, 2],
    ['a TTL of 0', { answers: [address(0)] }, 0],
    ['a TTL with its top bit set', { answers: [address(2 ** 31)] }, 0],
    ['NXDOMAIN, by the minimum', { flags: NXDOMAIN, authorities: [soa(60, 2)] }, 2],
    ['NODATA, by the TTL', { authorities: [soa(3, 60)] }, 3],
    ['NODATA after an alias', { answers: [alias(60)], authorities: [soa(60, 60)] }, 5],
    ['NXDOMAIN without SOA', { flags: NXDOMAIN }, 0],
    ['an alias without its address', { answers: [alias(60)] }, 0],
    ['SERVFAIL', { flags: SERVFAIL, authorities: [soa(60, 60)] }, 0],
    ['an extended error', { answers: [address(9)], additionals: [opt({ extendedRcode: 1 })] }, 0],
    ['a truncated one', { flags: TRUNCATED, answers: [address(9)] }, 0],
    ['a huge one', { answers: Array(200).fill(address(9)) }, 0],
  ];
  for (const [what, response, seconds] of cases) {
    const cache = cacheOf(responseOf(response));
    const hasAt = (ms: number) => cache.get('scope', queryOf(), ms) !== undefined;
    t.same(
      [hasAt(Math.max(0, seconds * 1000 - 1)), hasAt(seconds * 1000)],
      [seconds > 0, false],
      what,
    );
  }
});

t.test('changes only the id and the TTLs', async (t) => {
  const additionals = [opt({ flags: DNSSEC_OK })];
  const replay = (response: Packet) =>
    cacheOf(responseOf(response)).get('scope', queryOf({ id: 9 }), 2500);
  t.strictSame(
    replay({ answers: [alias(300), address(20)], additionals }),
    responseOf({ id: 9, answers: [alias(297), address(17)], additionals }),
  );
  const negative = replay({ flags: NXDOMAIN, authorities: [soa(3600, 60)] });
  t.has(decode(negative!).authorities, [{ ttl: 57 }]);
});

t.test('a response serves only the same query in the same scope', async (t) => {
  const cache = new AnswerCache();
  const additionals = [opt()];
  cache.set('scope', queryOf({ additionals }), responseOf({ answers: [address(9)] }), 0);
  t.ok(cache.get('scope', queryOf({ additionals }), 0));
  t.notOk(cache.get('other', queryOf({ additionals }), 0));
  const others: Packet[] = [
    { additionals: [] },
    { additionals: [opt({ flags: DNSSEC_OK })] },
    { additionals: [opt({ udpPayloadSize: 512 })] },
    { flags: CHECKING_DISABLED },
    { questions: [{ name, type: 'AAAA' }] },
    { questions: [{ name: name.toUpperCase(), type: 'A' }] },
  ];
  for (const other of others)
    t.notOk(cache.get('scope', queryOf({ additionals, ...other }), 0), JSON.stringify(other));
});

t.test('memory is bounded, and the newest entries stay', async (t) => {
  const cache = new AnswerCache();
  const [query, response] = [queryOf(), responseOf({ answers: Array(100).fill(address(9)) })];
  const scopes = Array.from({ length: 3000 }, (_, i) => `${i}`);
  for (const scope of scopes) cache.set(scope, query, response, 0);
  const kept = scopes.filter((scope) => cache.get(scope, query, 0));
  t.ok(kept.length > 100 && kept.length * response.length < CACHE_BYTES_MAX);
  t.same(kept, scopes.slice(-kept.length));
});

t.test("an upstream server's bytes never throw", async (t) => {
  const valid = responseOf({ answers: [alias(9)], authorities: [soa(9, 9)], additionals: [opt()] });
  const change = fc.tuple(fc.nat(valid.length - 1), fc.nat(255));
  const length = fc.oneof(fc.constant(valid.length), fc.nat(valid.length + 4));
  await fc.assert(
    fc.property(fc.array(change, { maxLength: 4 }), length, fc.nat(6000), (changes, bytes, ms) => {
      const response = Buffer.concat([valid], bytes);
      for (const [offset, byte] of changes) response[offset] = byte;
      return (cacheOf(response).get('scope', queryOf(), ms)?.length ?? bytes) === bytes;
    }),
    { numRuns: fuzzRuns(3000) },
  );
  t.pass();
});
