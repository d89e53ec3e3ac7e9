import t from 'tap';
import { Prng } from '../../../../src/base/prng.ts';
import type { NameTable } from '../../../../src/dataplane/names/core/name-table.ts';
import { addressOfPointer, NameIndex } from '../../../../src/dataplane/names/core/name-table.ts';
import { Resolver } from '../../../../src/dataplane/names/core/resolver.ts';
import { needsForwarder, parseUpstreams } from '../../../../src/dataplane/names/core/upstreams.ts';
import { fc } from '../../../support/properties.ts';
import { type AnyRecordType, decode, encode } from './packets.ts';

const TABLE: NameTable = [
  {
    network: 'mesh',
    entries: [
      { name: 'web', aliases: ['www', 'shop.local'], addresses: ['10.0.0.2', '10.0.0.3'] },
      { name: 'db', aliases: [], addresses: ['10.0.0.4', 'fd00:10::4'] },
      { name: 'both', aliases: [], addresses: ['10.0.0.9'] },
      {
        name: 'mail',
        aliases: [],
        addresses: ['10.0.0.7'],
        srv: { targets: ['mail.1'], ports: [{ name: 'smtp', protocol: 'tcp', port: 25 }] },
      },
    ],
  },
  {
    network: 'Back',
    entries: [
      { name: 'Cache', aliases: ['www'], addresses: ['10.0.1.5'] },
      { name: 'both', aliases: [], addresses: ['10.0.1.9'] },
    ],
  },
];

function resolver(hasUpstreams = false, seed = 1): Resolver {
  const made = new Resolver(new Prng(seed), hasUpstreams);
  made.setNames(new NameIndex(TABLE));
  return made;
}

/** The outcome as text: rcode and sorted data, `forward`, or the drop reason. */
function ask(from: Resolver, name: string, type: AnyRecordType = 'A'): string {
  const outcome = from.resolve(encode(name, type), 'udp');
  if (outcome.kind === 'forward') return 'forward';
  if (outcome.kind === 'drop') return outcome.reason;
  const { rcode, answers } = decode(outcome.message);
  return [rcode, ...answers.sort()].join(' ');
}

const cases: readonly (readonly [string, AnyRecordType, string, string])[] = [
  ['web', 'A', 'NOERROR 10.0.0.2 10.0.0.3', 'a name'],
  ['web.', 'A', 'NOERROR 10.0.0.2 10.0.0.3', 'trailing dot'],
  ['WeB', 'A', 'NOERROR 10.0.0.2 10.0.0.3', 'any case'],
  ['web.mesh', 'A', 'NOERROR 10.0.0.2 10.0.0.3', 'qualified by network'],
  ['cache.back', 'A', 'NOERROR 10.0.1.5', 'qualified, upper case in the table'],
  ['web.back', 'A', 'SERVFAIL', 'qualified by another network'],
  ['both', 'A', 'NOERROR 10.0.0.9 10.0.1.9', 'on two networks: the addresses of both'],
  ['both.mesh', 'A', 'NOERROR 10.0.0.9', 'on two networks, qualified: the addresses of one'],
  ['www', 'A', 'NOERROR 10.0.0.2 10.0.0.3 10.0.1.5', 'an alias on two networks'],
  ['shop.local', 'A', 'NOERROR 10.0.0.2 10.0.0.3', 'an alias with a dot'],
  ['shop.local.mesh', 'A', 'NOERROR 10.0.0.2 10.0.0.3', 'an alias, qualified'],
  ['tasks.web', 'A', 'NOERROR 10.0.0.2 10.0.0.3', 'tasks of a name'],
  ['tasks.web.mesh', 'A', 'NOERROR 10.0.0.2 10.0.0.3', 'tasks of a name, qualified'],
  ['web', 'AAAA', 'NOERROR', 'no IPv6 address: empty, not unknown'],
  ['db', 'AAAA', 'NOERROR fd00:10::4', 'IPv6'],
  ['db', 'A', 'NOERROR 10.0.0.4', 'IPv4 of a dual-stack name'],
  ['_smtp._tcp.mail', 'SRV', 'NOERROR 0 0 25 mail.1.mesh', 'a port by its name'],
  ['mail', 'SRV', 'NOERROR 0 0 25 mail.1.mesh', 'all ports'],
  ['_imap._tcp.mail', 'SRV', 'NOERROR', 'no such port'],
  ['db', 'SRV', 'NOERROR', 'a name without ports'],
  ['db', 'ANY', 'NOERROR 10.0.0.4 fd00:10::4', 'both'],
  ['web', 'MX', 'NOERROR', 'an unsupported type'],
  ['4.0.0.10.in-addr.arpa', 'PTR', 'NOERROR db.mesh', 'a pointer'],
  [
    '4.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.1.0.0.0.0.d.f.ip6.arpa',
    'PTR',
    'NOERROR db.mesh',
    'an IPv6 pointer',
  ],
  ['9.9.9.9.in-addr.arpa', 'PTR', 'SERVFAIL', 'a pointer of an unknown address'],
  ['mail.9', 'A', 'NXDOMAIN', 'an empty slot of a service'],
  ['MAIL.9.mesh', 'AAAA', 'NXDOMAIN', 'an empty slot, qualified'],
  ['web.9', 'A', 'SERVFAIL', 'a slot of no service'],
  ['mail.9.back', 'A', 'SERVFAIL', 'a slot on another network'],
  ['nobody', 'A', 'NXDOMAIN', 'an unknown single label, no upstream server'],
  ['example.com', 'A', 'SERVFAIL', 'a public name, no upstream server'],
];

t.test('answers names of the own networks without upstream servers', async (t) => {
  for (const [name, type, want, why] of cases) t.equal(ask(resolver(), name, type), want, why);
});

t.test('forwards only unknown names to upstream servers', async (t) => {
  for (const [name, type, want, why] of cases) {
    const own = want.startsWith('NOERROR') || /^mail\.9(\.mesh)?$/i.test(name);
    t.equal(ask(resolver(true), name, type), own ? want : 'forward', why);
  }
});

t.test('shuffles several addresses', async (t) => {
  const orders = new Set<string>();
  const one = resolver(false, 5);
  for (let i = 0; i < 64; i++) {
    const outcome = one.resolve(encode('web', 'A'), 'udp');
    if (outcome.kind === 'reply') orders.add(decode(outcome.message).answers.join(' '));
  }
  t.strictSame([...orders].sort(), ['10.0.0.2 10.0.0.3', '10.0.0.3 10.0.0.2']);
});

t.test('replaces the whole name table', async (t) => {
  const one = resolver();
  one.setNames(
    new NameIndex([
      { network: 'mesh', entries: [{ name: 'x', aliases: [], addresses: ['10.0.0.7'] }] },
    ]),
  );
  t.equal(ask(one, 'x'), 'NOERROR 10.0.0.7');
  t.equal(ask(one, 'web'), 'NXDOMAIN');
  t.equal(ask(one, '2.0.0.10.in-addr.arpa', 'PTR'), 'SERVFAIL');
});

t.test('omits and counts names and addresses invalid in DNS', async (t) => {
  const index = new NameIndex([
    {
      network: 'mesh',
      entries: [
        { name: 'a'.repeat(64), aliases: [], addresses: ['10.0.0.2'] },
        { name: 'fine', aliases: ['two..dots', ''], addresses: ['10.0.0.3', 'nonsense'] },
      ],
    },
  ]);
  t.strictSame(index.lookup('fine'), { v4: ['10.0.0.3'], v6: [] });
  t.equal(index.lookup('two..dots'), undefined);
  t.equal(index.omittedCount, 2 + 4 + 1, 'three names, bare and qualified, and one address');
});

t.test('rejects an unknown EDNS version (RFC 6891 §6.1.3)', async (t) => {
  const outcome = resolver().resolve(encode('web', 'A', { ednsVersion: 1 }), 'udp');
  t.equal(outcome.kind === 'reply' && outcome.rcode, 'BADVERS');
});

t.test('ignores invalid pointer names', async (t) => {
  for (const name of ['in-addr.arpa', '1.2.3.in-addr.arpa', '1.2.3.999.in-addr.arpa', 'x.ip6.arpa'])
    t.equal(addressOfPointer(name), undefined, name);
});

t.test('reads upstream servers from resolv.conf, without our own address', async (t) => {
  const text = `# a comment
nameserver 127.0.0.11
search example.com
  nameserver 10.0.0.53
nameserver 10.0.0.53
nameserver not-an-address
nameserver fe80::1%eth0
nameserver 127.0.0.53 # stub
nameserver 9.9.9.9
`;
  t.strictSame(parseUpstreams(text), ['10.0.0.53', 'fe80::1%eth0', '127.0.0.53']);
  t.strictSame(parseUpstreams(''), []);
});

t.test('finds every name of any table in any case, and no other name', async (t) => {
  const label = fc.stringMatching(/^[a-zA-Z0-9]([a-zA-Z0-9_-]{0,20}[a-zA-Z0-9])?$/);
  const address = fc.tuple(fc.nat(255), fc.nat(255)).map(([a, b]) => `10.0.${a}.${b}`);
  const entry = fc.record({
    name: label,
    aliases: fc.array(label, { maxLength: 3 }),
    addresses: fc.array(address, { minLength: 1, maxLength: 5 }),
  });
  await fc.assert(
    fc.property(fc.array(entry, { minLength: 1, maxLength: 8 }), label, (entries, other) => {
      const one = new Resolver(new Prng(3), true);
      one.setNames(new NameIndex([{ network: 'net', entries }]));
      const known = new Set(
        entries.flatMap((e) => [e.name, ...e.aliases].map((n) => n.toLowerCase())),
      );
      for (const e of entries) {
        for (const name of [e.name, ...e.aliases]) {
          const want = entries.filter((x) =>
            [x.name, ...x.aliases].some((n) => n.toLowerCase() === name.toLowerCase()),
          );
          const addresses = [...new Set(want.flatMap((x) => x.addresses))].sort();
          const got = ask(one, name.toUpperCase());
          if (got !== ['NOERROR', ...addresses].join(' ')) return false;
        }
      }
      return known.has(other.toLowerCase()) || ask(one, other) === 'forward';
    }),
    { numRuns: 100 * Number(process.env['FUZZ_FACTOR'] ?? 1) },
  );
  t.pass('held');
});

t.test(
  'a query for the address of a single label is a lookup, unless it names a task',
  async (t) => {
    const one = resolver(true);
    const srv = { targets: [], ports: [] };
    const entries = [
      { name: 'db', aliases: [], addresses: ['fd00::2'], srv },
      { name: 'empty', aliases: [], addresses: [], srv },
      { name: 'task', aliases: [], addresses: ['10.0.0.3'] },
    ];
    one.setNames(new NameIndex([{ network: 'mesh', entries }]));
    const lookUp = (name: string, type: AnyRecordType = 'A') =>
      one.resolve(encode(name, type), 'udp').lookup;
    t.strictSame(lookUp('DB'), { name: 'db', result: 'connected' });
    t.strictSame(lookUp('empty'), { name: 'empty', result: 'no_task' });
    t.strictSame(lookUp('gone'), { name: 'gone', result: 'unknown' });
    for (const name of ['task', 'tasks.empty', 'example.org'])
      t.equal(lookUp(name), undefined, name);
    t.equal(lookUp('db', 'AAAA'), undefined);
  },
);

t.test('name servers that only the host can reach need the forwarder', async (t) => {
  const local = ['127.0.0.53', '0.0.0.0', '::1', 'fe80::1%br-lan', '2001:db8::53', '192.0.2.1'];
  const parsed = [...local, '192.0.2.53'].flatMap((one) => parseUpstreams(`nameserver ${one}`));
  t.strictSame(
    parsed.filter((one) => needsForwarder(one, ['192.0.2.1'])),
    local,
  );
});
