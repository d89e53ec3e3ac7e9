import t from 'tap';
import { parse, parseAllDocuments } from 'yaml';
import { formatOverride } from '../../../src/features/policy/cli/suggest.ts';
import {
  evaluatePolicy,
  findPolicyFlaws,
  isUsersFlow,
  parsePolicyIdentity,
  readPolicy,
  readReach,
  type SwarmEdge,
  suggestLabels,
} from '../../../src/features/policy/index.ts';
import { NAMESPACE_LABEL } from '../../../src/model/service-model.ts';
import type { Labels } from '../../../src/model/swarm-model.ts';
import { exactly } from '../../support/exactly.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';
import { makeAnswer, makeEdge, NOW_MS } from './edges.ts';

const SHOP = { [NAMESPACE_LABEL]: 'shop' };
/** Short names such as `any` and `5` would be read as something else, and `api` is also a service outside the stack. */
const IN_SHOP = ['db', 'api', 'any', 'stack', '5', 'no'].map((name) => `shop_${name}`);
const makeLabels = (db: Labels = {}, more: Record<string, Labels> = {}) => ({
  services: new Map<string, Labels>([
    ...IN_SHOP.map((name): [string, Labels] => [
      name,
      name === 'shop_db' ? { ...SHOP, ...db } : SHOP,
    ]),
    ...Object.entries({ api: {}, ...more }),
  ]),
  networks: new Map([['watched', { 'shoal.accept': 'service:api:9100' }]]),
  swarm: {},
  networksOf: new Map<string, string[]>(),
});
const toDb = (from: string, port: number, more?: Partial<SwarmEdge>) =>
  makeEdge(from, 'shop_db', port, more);

t.test('the suggested rules allow exactly the flows that were seen', async (t) => {
  const all = makeLabels();
  const sources = [...IN_SHOP, 'api', 'shop_gone', 'attachment:api'];
  const attempts = sources.flatMap((source) => [
    toDb(source, 0, { protocol: 'icmp' }),
    ...[1, 2, 3, 5].flatMap((port) => [
      toDb(source, port),
      toDb(source, port, { protocol: 'udp' }),
    ]),
  ]);
  await fc.assert(
    fc.property(fc.shuffledSubarray(attempts), (seen) => {
      const { labels } = suggestLabels('shop_db', seen, all);
      const policy = readPolicy({ service: { ...SHOP, ...labels }, network: {}, swarm: {} });
      const find = (name: string) => all.services.get(name);
      return attempts.every(
        (edge) =>
          evaluatePolicy(policy, { ...edge, source: parsePolicyIdentity(edge.source) }, find)
            .verdict === (seen.includes(edge) ? 'allowed' : 'denied'),
      );
    }),
    { numRuns: fuzzRuns(50), seed: 1 },
  );
  t.pass();
});

t.test('keeps the rules that exist, and says what needs a look', async (t) => {
  const cases: [SwarmEdge[], string, (RegExp | undefined)?, Labels?, { denied: true }?][] = [
    [[], 'none'],
    [[toDb('ingress', 80), toDb('api', 9100, { network: 'watched' })], 'none'],
    [[7, 5, 6, 9].map((port) => toDb('shop_api', port)), 'api:5-7/tcp,api:9/tcp'],
    [
      [toDb('shop_api', 1), toDb('api', 2)],
      'night,api,service:api:2/tcp',
      undefined,
      { 'shoal.accept': 'night, api', 'shoal.policy': 'audit' },
    ],
    [[toDb('shop_api', 1), toDb('shop_api', 0)], 'api:tcp', /port scan/],
    [[toDb('shop_api', 1), toDb('shop_api', 0, { protocol: 'other' })], 'api', /another protocol/],
    [[toDb('unknown', 1)], 'none', /No rule but 'any'/],
    [[toDb('attachment:x,any', 1)], 'none', /No rule but 'any'/],
    [[toDb('shop_api', 1, { verdict: 'denied' })], 'none', /stay denied: shop_api \(1\/tcp\)/],
    [[toDb('shop_api', 1, { verdict: 'denied' })], 'api:1/tcp', undefined, {}, { denied: true }],
  ];
  for (const [edges, rules, note, own, options] of cases) {
    const { labels, notes } = suggestLabels('shop_db', edges, makeLabels(own), options);
    t.strictSame(labels, { 'shoal.policy': 'enforce', 'shoal.accept': rules });
    t.match(notes.join(), note ?? /^$/);
  }
  const outside = ['host', '192.0.2.7', 'fd00::1', '198.51.100.1', 'many'].map((to, i) =>
    makeEdge('shop_db', `outside:${to}`, 1 + i, { verdict: 'audited' }),
  );
  const audited = makeLabels({ 'shoal.reach': '198.51.100.0/24', 'shoal.policy': 'audit' });
  t.equal(
    suggestLabels('shop_db', outside, audited).labels['shoal.reach'],
    '198.51.100.0/24,[fd00::1/128]:3/tcp,192.0.2.7/32:2/tcp,any:5/tcp,host:1/tcp',
  );
  t.strictSame(suggestLabels('shop_db', [], makeLabels({ 'shoal.policy': 'off' })).labels, {});
});

t.test('a flow that passed and was denied goes by its last verdict', async (t) => {
  const all = makeLabels({
    'shoal.accept': 'none',
    'shoal.reach': 'none',
    'shoal.policy': 'audit',
  });
  const flows = [
    [toDb('shop_api', 1), 'shoal.accept', 'api:1/tcp'],
    [makeEdge('shop_db', 'outside:host', 1), 'shoal.reach', 'host:1/tcp'],
  ] as const;
  for (const [edge, label, rule] of flows)
    for (const verdict of ['allowed', 'audited'] as const)
      for (const laterMs of [-1, 0, 1]) {
        const edges = [
          { ...edge, verdict: 'denied' as const },
          { ...edge, verdict, lastMs: NOW_MS + laterMs },
        ];
        const { labels, notes } = suggestLabels('shop_db', edges, all);
        t.equal(labels[label], laterMs > 0 ? rule : 'none');
        t.equal(/stay denied/.test(notes.join()), laterMs <= 0);
        t.equal(suggestLabels('shop_db', edges, all, { denied: true }).labels[label], rule);
      }
  const covered = [toDb('shop_api', 0), toDb('shop_api', 1, { verdict: 'denied' })];
  t.notMatch(suggestLabels('shop_db', covered, all).notes.join(), /stay denied/);
});

t.test('no suggestion opens what is enforced, and --audit denies nothing new', async (t) => {
  const label = (name: string, ...values: string[]): Labels[] => [
    {},
    ...values.map((one) => ({ [name]: one })),
  ];
  const join = (a: Labels[], b: Labels[]) =>
    a.flatMap((one) => b.map((other) => ({ ...one, ...other })));
  const ofNetwork = join(label('shoal.policy', 'enforce', 'audit'), label('shoal.accept', 'none'));
  const ofService = join(ofNetwork, label('shoal.reach', 'none'));
  // These flows passed, and may have lost their rules since.
  const edges = [
    toDb('shop_api', 1, { network: 'a' }),
    makeEdge('shop_db', 'outside:host', 1, { verdict: 'audited' }),
  ];
  const attempt = {
    source: parsePolicyIdentity('service:shop_api'),
    protocol: 'tcp',
    port: 1,
  } as const;
  const wrong: unknown[] = [];
  for (const own of ofService)
    for (const network of ofNetwork)
      for (const swarm of ofService)
        for (const audit of [false, true]) {
          const all = {
            ...makeLabels(own),
            networks: new Map([['a', network]]),
            networksOf: new Map([['shop_db', ['a']]]),
            swarm,
          };
          const listDenials = (labels: Labels) => {
            const service = { ...SHOP, ...labels };
            const [policy, reach] = [
              readPolicy({ service, network, swarm }),
              readReach(service, swarm),
            ];
            return [
              policy?.mode === 'enforce',
              evaluatePolicy(policy, attempt, (name) => all.services.get(name)).verdict ===
                'denied',
              reach?.mode === 'enforce',
              reach?.mode === 'enforce' && reach.rules.length === 0,
            ];
          };
          // The stack's own file may have no label, so the result must stand alone.
          const after = listDenials(suggestLabels('shop_db', edges, all, { audit }).labels);
          if (listDenials(own).some((was, at) => was !== after[at] && (was || audit)))
            wrong.push({ own, network, swarm, audit });
        }
  t.strictSame(wrong.slice(0, 3), []);
  const locked = suggestLabels('shop_db', [], makeLabels({ 'shoal.accept': 'api' }), {
    audit: true,
  });
  t.match(locked, {
    labels: { 'shoal.policy': 'enforce' },
    notes: exactly([/keeps the mode enforce/]),
  });
  const onHost = { ...makeLabels(), networksOf: new Map([['shop_db', ['host']]]) };
  t.strictSame(suggestLabels('shop_db', [], onHost).labels, {});
});

t.test(
  'the load of shoal bench is no flow, and a sender cannot hide behind its name',
  async (t) => {
    const edges = [
      makeEdge('attachment:shoal-bench-7-0', 'attachment:shoal-bench-7-1', 1),
      makeEdge('ingress', 'shoal-bench-7', 1),
      toDb('shoal-bench-7', 1),
    ];
    t.strictSame(edges.map(isUsersFlow), [false, false, true]);
  },
);

t.test('prints an override with its period and its nodes', async (t) => {
  const nodes = [...makeAnswer([]).nodes, { id: 'b', name: 'b\nservices: x', error: 'is down' }];
  const answer = makeAnswer([toDb('shop_api', 5432), makeEdge('shop_db', 'api', 80)], { nodes });
  const base = { version: '3.10', services: new Set(['db', 'no', '5']) };
  const text = formatOverride(answer, makeLabels(), { stack: 'shop', base, audit: true });
  const labelled = (rules: string) => ({
    deploy: { labels: { 'shoal.policy': 'audit', 'shoal.accept': rules } },
  });
  t.strictSame(parse(text, { version: '1.1' }), {
    version: '3.10',
    services: { 5: labelled('none'), db: labelled('api:5432/tcp'), no: labelled('none') },
  });
  t.match(text, '# Period: 2027-01-15T07:50:00Z to 2027-01-15T08:00:00Z (10m0s)');
  t.match(
    text,
    '# Nodes: a (1 of 2).\n# Warning: b\\x0aservices: x is missing, because it is down.',
  );
  t.match(text, '# api is left out, because the compose file does not have it.');

  const whole = formatOverride(
    answer,
    makeLabels({}, { bank_db: { [NAMESPACE_LABEL]: 'bank' } }),
    {},
  );
  t.strictSame(
    parseAllDocuments(whole).map((one) => Object.keys(one.toJS().services).length),
    [1, 6],
  );
  t.match(whole, "--label-add 'shoal.accept=service:shop_db:80/tcp' api\n");
});

t.test('finds rules that name nothing', async (t) => {
  const service = (name: string, labels: Labels, networkIds = ['back']) => ({
    name,
    labels: { ...SHOP, ...labels },
    networkIds,
  });
  const flaws = findPolicyFlaws(
    [
      service('shop_db', {
        'shoal.accept': 'api,apu:1,web,nightly,stack:shop,stack:shoq,container:x,any:1',
      }),
      service('shop_api', {}, ['front', 'back']),
      service('shop_web', {}, ['front']),
    ],
    [{ scope: 'swarm', name: 'swarm', labels: { 'shoal.accept': 'web,all' } }],
  );
  t.match(
    flaws.map(({ name, text, remedy, isMistake }) => `${isMistake} ${name}: ${text}; ${remedy}`),
    exactly([
      /^true shop_db: the rule 'apu:1\/tcp' names no service that exists; did you mean api\?/,
      /^false shop_db: the rule 'web' has no effect, because shop_web shares no network/,
      /^false shop_db: the rule 'nightly' names no service that exists; deploy nightly/,
      /^true shop_db: .* names no stack that exists; did you mean shop\?/,
      /^true swarm: .* did you mean shop_web\?/,
      /^true swarm: the rule 'all' names no service that exists; did you mean any\?/,
    ]),
  );
  t.equal(flaws.length, 6);
});
