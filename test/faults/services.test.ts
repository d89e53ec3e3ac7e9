import t from 'tap';
import type { Party } from '../../src/faults/core/parties.ts';
import { planRequests } from '../../src/faults/core/requests.ts';
import type { FaultNode } from '../../src/faults/core/selectors.ts';
import { deriveServiceTargets } from '../../src/faults/core/task-targets.ts';
import { type FaultRequest, partSchema } from '../../src/faults/wire/messages.ts';
import { parseFault } from '../../src/faults/wire/syntax.ts';
import { SwarmError } from '../../src/model/swarm-error.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';

type Flags = Omit<FaultRequest, 'fault'>;

const NODES = ['a', 'b', 'c', 'd', 'gone'].map(
  (name): FaultNode => ({
    id: name,
    name,
    address: '',
    role: 'worker',
    labels: {},
    isReady: name !== 'gone',
    isSelf: name === 'a',
  }),
);
const PARTIES: Party[] = [
  { names: ['service:shop_web', 'stack:shop'], networkIds: ['front'], nodeIds: ['b'] },
  {
    names: ['service:my-api', 'stack:shop'],
    networkIds: ['front', 'back'],
    nodeIds: ['b', 'gone'],
  },
  { names: ['service:db'], networkIds: ['back'], nodeIds: ['c'] },
  { names: ['attachment:db'], networkIds: ['back'], nodeIds: ['d'] },
  { names: ['service:solo_db', 'stack:solo'], networkIds: ['solo'], nodeIds: ['d'] },
];

const plan = (fault: string, flags: Flags = {}) =>
  planRequests(
    [{ fault, ...flags }],
    { nodes: NODES, defaults: {}, parties: () => PARTIES },
    { origin: () => ({ id: 'id', by: '' }), seed: () => 1 },
  )[0]!;

t.test('reads the sides, and requires the nodes that have a sender', async (t) => {
  const cases: [string, string, string, Flags?][] = [
    ['service:my-api-service:db', 'service:my-api | service:db', 'abc'],
    ['"Service: my-api - SERVICE:db"', 'service:my-api | service:db', 'abc'],
    ['service:db|service:my-api', 'service:db > service:my-api', 'ac', { 'one-way': true }],
    ['stack:shop, container:db-service:db', 'stack:shop,attachment:db | service:db', 'abcd'],
    ['service:db', 'service:db | all others', 'abcd'],
    ['service:db-service:db', 'service:db | service:db', 'ac'],
  ];
  for (const [where, text, nodes, flags] of cases) {
    const { parts, required } = plan(`partition ${where}`, flags);
    t.equal(partSchema.parse(parts.get('d')).fault.text, `partition ${text}`);
    t.equal(required.join(''), nodes, where);
    t.equal([...parts.keys()].join(''), 'abcd', 'a task may start on any node that is ready');
  }
});

t.test('refuses a fault that would affect nothing', async (t) => {
  const cases: [string, RegExp, Flags?][] = [
    ['partition service:web-service:db', /unknown service 'web': did you mean service:shop_web\?/],
    ['partition service:my-api-db', /did you mean service:my-api-service:db\?/],
    ['partition stack:bank', /unknown stack 'bank': see 'docker stack ls'/],
    ['partition service:shop_web-service:db', /share no overlay network/],
    ['partition stack:solo', /all others share no .* write stack:solo-stack:solo$/],
    ['partition service:db,web', /'web' is not a name such as service:web/],
    ['partition a-service:db', /'a' is not a name/],
    ['partition service:', /'service:' is not a name/],
    ['reboot service:db', /applies to nodes, not to services/],
    ['partition service:db', /omit 'plane'/, { plane: 'data' }],
    ['partition service:db|service:db|service:db', /two sides/, { 'one-way': true }],
    [`partition ${'service:db,'.repeat(16)}service:db`, /at most 16 names/],
  ];
  for (const [fault, message, flags] of cases) t.throws(() => plan(fault, flags), message, fault);
});

t.test('any text gives a valid part or a refusal', async (t) => {
  const words = ['service:', 'stack:', 'container:', 'db', 'shop', 'my-api', ...'-|,: "\n'];
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(...words), { maxLength: 12 }), (tail) => {
      try {
        partSchema.parse(plan(`loss 5% service:${tail.join('')}`).parts.get('a'));
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error;
      }
    }),
    { numRuns: fuzzRuns(2000), seed: 1 },
  );
  t.pass();
});

t.test('diverts only the interfaces that send affected packets', async (t) => {
  const network = [
    { names: ['service:api', 'stack:shop'], addresses: ['1', '2'] },
    { names: ['service:db'], addresses: ['3'] },
    { names: ['attachment:db'], addresses: ['4'] },
  ];
  const interfaces = [0, 0, 1, 2].map((at, i) => ({
    id: 'wxyz'[i]!,
    netnsId: '',
    mac: '',
    networkId: 'back',
    names: network[at]!.names,
  }));
  const cases: [string, string, Flags?][] = [
    ['service:api-service:db', 'w>3 x>3 y>12'],
    ['stack:shop-service:db', 'w>3 x>3', { 'one-way': true }],
    ['service:db', 'w>3 x>3 y>124 z>3'],
    ['service:api-service:api', 'w>12 x>12'],
    ['service:api-service:absent', ''],
  ];
  for (const [where, wanted, flags] of cases) {
    const { between, effect } = parseFault({ fault: `partition ${where}`, ...flags });
    const { links, targets } = deriveServiceTargets(
      [{ id: 'f', between, effect }],
      interfaces,
      () => network,
    );
    const addressesOf = (scope: string) =>
      targets['f']!.flatMap((target) => (target.scope === scope ? target.address : [])).join('');
    t.equal(links.map(({ id, scope }) => `${id}>${addressesOf(scope)}`).join(' '), wanted, where);
  }
});
