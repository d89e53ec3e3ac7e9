import t from 'tap';
import { adviseOnMissed, describeAffected } from '../../src/faults/core/describe.ts';
import { mergeParts } from '../../src/faults/core/listing.ts';
import type { Party } from '../../src/faults/core/parties.ts';
import { planRequests } from '../../src/faults/core/requests.ts';
import { deriveServiceTargets } from '../../src/faults/core/task-targets.ts';
import { type FaultRequest, partSchema } from '../../src/faults/wire/messages.ts';
import { SwarmError } from '../../src/model/swarm-error.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';

type Flags = Omit<FaultRequest, 'fault'>;

const NODES = ['a', 'b', 'c'].map((name) => ({
  id: name,
  name,
  address: '',
  role: 'worker' as const,
  labels: {},
  isReady: true,
  isSelf: name === 'a',
}));
const PARTIES: Party[] = [
  { names: ['service:web'], networkIds: ['front'], nodeIds: ['b'] },
  { names: ['service:agent'], networkIds: [], nodeIds: ['c'], isOnHost: true },
];

const plan = (fault: string, flags: Flags = {}) =>
  planRequests(
    [{ fault, ...flags }],
    { nodes: NODES, defaults: {}, parties: () => PARTIES },
    { origin: () => ({ id: 'id', by: '' }), seed: () => 1 },
  )[0]!;
const partOf = (fault: string, flags?: Flags) =>
  partSchema.parse(plan(fault, flags).parts.get('b'));

t.test('reads the kinds and their names', async (t) => {
  t.has(partOf('dns-error nxdomain service:web', { names: 'DB., *.Example.com,db' }).fault, {
    text: 'dns-error nxdomain service:web (names: db,*.example.com)',
    effect: { kind: 'dns-error', rcode: 'NXDOMAIN' },
    names: ['db', '*.example.com'],
  });
  t.same(partOf('dns-delay 2s service:web', { names: ['a', 'b,c'] }).fault.names, ['a', 'b', 'c']);
  t.equal(partOf('dns-timeout service:web', { names: 'db,*' }).fault.names, undefined);
  const { parts, required } = plan('dns-timeout service:web');
  t.same(
    [[...parts.keys()], required],
    [
      ['a', 'b', 'c'],
      ['a', 'b'],
    ],
  );
});

t.test('refuses what it cannot do', async (t) => {
  const cases: [string, RegExp, Flags?][] = [
    ['dns-error service:web', /needs SERVFAIL or NXDOMAIN/],
    ['dns-delay 11s service:web', /up to 10s/],
    ['dns-timeout a', /one list of tasks.* dns-timeout service:web$/],
    ['dns-timeout service:web-service:agent', /one list of tasks/],
    ['dns-timeout service:web:53', /one list of tasks/],
    ['dns-timeout service:agent', /uses the host's network/],
    ['dns-timeout service:web', /omit 'plane' and 'one-way'/, { 'one-way': true }],
    ['dns-timeout service:web', /needs a network fault/, { topology: 'isolate' }],
    ['partition service:web', /not a DNS fault: omit 'names'/, { names: 'db' }],
    ['dns-timeout service:web', /1 to 64 names/, { names: [] }],
    ['dns-timeout service:web', /1 to 64 names/, { names: `${'a,'.repeat(64)}a` }],
    ...['', 'a..b', 'db*', 'a.*.b', 'https://a', 'bücher.test', 'a'.repeat(64)].map(
      (names): [string, RegExp, Flags] => ['dns-timeout service:web', /not a DNS name/, { names }],
    ),
  ];
  for (const [fault, message, flags] of cases) t.throws(() => plan(fault, flags), message, fault);
});

t.test('any names give a valid part or a refusal', async (t) => {
  const piece = fc.oneof(fc.constantFrom('*', '.', ',', ' ', 'db', 'İ'), fc.string());
  await fc.assert(
    fc.property(fc.array(piece, { maxLength: 8 }), (pieces) => {
      try {
        partOf('dns-timeout service:web', { names: pieces.join('') });
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error;
      }
    }),
    { numRuns: fuzzRuns(1000) },
  );
  t.pass();
});

t.test('counts queries, and diverts no packets', async (t) => {
  const part = partOf('dns-timeout service:web');
  const describe = (count: number) => {
    const state = { ...part, state: 'active', leftMs: 1 } as const;
    return describeAffected(
      mergeParts([
        ['a', [{ ...state, count: 0 }]],
        ['b', [{ ...state, count }]],
      ])[0]!,
    );
  };
  t.same([0, 1, 2].map(describe), ['nothing', '1 query', '2 queries']);
  t.match(adviseOnMissed(part.fault), /no matching query/);
  const names = ['service:web'];
  const own = { id: 'id', netnsId: 'ns', mac: 'mac', networkId: 'front', names };
  const peers = () => [{ names: ['service:db'], addresses: ['10.0.0.2'] }];
  t.same(deriveServiceTargets([part.fault], [own], peers).links, []);
});
