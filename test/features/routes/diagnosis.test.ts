import t from 'tap';
import { formatAddresses } from '../../../src/features/floating/cli.ts';
import { describeAddresses } from '../../../src/features/floating/core/address-rules.ts';
import { findProblems } from '../../../src/features/problems.ts';
import { explainRouteTrace } from '../../../src/health/diagnose/core/route-trace.ts';
import type { RouteTraced } from '../../../src/health/diagnose/wire/trace.ts';
import type { Facts, NodeFacts, NodeReport } from '../../../src/health/problems/index.ts';
import { type CheckedSwarm, checkFlow } from '../../../src/model/policy/check.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { networkId, networkSpec } from '../../control/support.ts';
import { makeFacts, NOW_MS, reporting } from '../../health/problems/facts.ts';

const prefix = '192.168.1.0/24';
const key = { networkId: networkId(1), prefix };
const spec = networkSpec('site', { labels: { 'shoal.routes': `${prefix} via role=edge` } });
const SILENT = { report: undefined, answer: 'none' } as const;

const says = (part: Partial<NonNullable<NodeReport['networkRoutes']>>) =>
  reporting({ networkRoutes: { used: [], served: [], failures: [], ...part } });
const serves = (state: string, error?: string) => says({ served: [{ ...key, state, error }] });
const sees = (selected: string | undefined, ...states: string[]) =>
  says({
    used: [
      { ...key, selected, gateways: states.map((state, at) => ({ node: `n${at + 2}`, state })) },
    ],
  });

/** The first node is the client, and the others are the gateways. */
function withNodes(...nodes: Partial<NodeFacts>[]): Facts {
  const gateways = nodes.slice(1).map((_, at) => `n${at + 2}` as NodeId);
  const routes = [{ prefix, via: ['role=edge'], gateways }];
  const changes = Object.fromEntries(nodes.map((node, at) => [at + 1, node]));
  return makeFacts(
    changes,
    { routedNetworks: [{ id: key.networkId, spec, routes }] },
    nodes.length,
  );
}

function describe(facts: Facts, afterMs = 15_000, disclose?: () => string): string {
  const { firstSeen } = findProblems(facts, undefined, disclose);
  return findProblems({ ...facts, atMs: NOW_MS + afterMs }, firstSeen, disclose)
    .problems.filter(({ code, effects }) => /gateway_|routes_/.test(`${code} ${effects}`))
    .map((one) => `${one.severity} ${one.code}: ${one.summary} [${one.evidence}] ${one.remedy}`)
    .join('\n');
}

t.test('each state of a route gives its problem, or none', async (t) => {
  const ready = serves('ready');
  const hidden = ['192.168.1.0/28'];
  const failure = { name: 'private', conflicts: [] };
  const cases: [Facts, RegExp][] = [
    [withNodes(sees('n2', 'ready', 'drained'), ready, serves('drained')), /^$/],
    [withNodes({}, serves('indirect'), serves('no_address'), serves('future')), /^$/],
    [withNodes({}, SILENT), /^$/],
    [withNodes(sees('n2', 'ready'), { ...SILENT, state: 'down' }), /^$/],
    [withNodes({}), /^failure gateway_missing: .* matches role=edge/],
    [withNodes({}, serves('no_address')), /^failure gateway_missing: .*free source address/],
    [withNodes({}, serves('not_set_up', 'private')), /gateway_missing: .*not set up: private/],
    [withNodes(sees(undefined, 'down'), ready), /gateway_missing: .*unreachable from node1/],
    [withNodes({}, ready, serves('no_route')), /^warning gateway_down: .*\[node3 has no route/],
    [
      withNodes(says({ used: [{ ...key, selected: 'n2', gateways: [], hidden }] }), ready),
      /^warning routes_not_applied: .* not reach 192.168.1.0\/28, .* on node1 hides.*$/,
    ],
    [
      withNodes({}, says({ served: [{ ...key, state: 'ready', hidden }] })),
      /^warning routes_not_applied: .* on node2 hides.*$/,
    ],
    [withNodes({}, ready, {}), /^warning gateway_down: .*\[node3 is not set up/],
    [
      withNodes({}, { ...SILENT, state: 'down' }),
      /^failure node_unreachable: .*no working gateway/,
    ],
    [
      withNodes(says({ failures: [{ ...failure, conflicts: [prefix] }] }), ready),
      /^failure routes_not_applied: private on node1 cannot reach 192/,
    ],
    [withNodes(says({ failures: [{ ...failure, error: 'private' }] }), ready), /not be installed/],
    [makeFacts({}, { routedNetworks: [{ id: key.networkId, spec }] }), /^warning .* is inactive/],
  ];
  for (const [facts, wanted] of cases) {
    t.match(describe(facts), wanted);
    t.notMatch(
      describe(facts, 15_000, () => ''),
      /192\.168|role=edge|private/,
      'its public form',
    );
  }
  t.equal(describe(withNodes({}, {}), 3_000), '', 'a new gateway gets time to start');
  t.match(describe(withNodes({}, serves('no_route'), serves('no_route')), 0), /^failure gateway_m/);
});

t.test("address ls lists a route's source address", async (t) => {
  const address = '192.0.2.7';
  const routes = [{ prefix, via: ['node2'], gateways: [], address }];
  const holder = reporting({ addresses: [{ address, state: 'holder' }] });
  const facts = makeFacts({ 2: holder }, { routedNetworks: [{ id: key.networkId, spec, routes }] });
  t.match(formatAddresses(describeAddresses(facts)), /192.0.2.7 +link +network:site +node2/);
});

t.test('policy check follows the longest route', async (t) => {
  const service = (name: string, labels = {}, networks = [spec]) =>
    [name, { name, labels, networks, addresses: [] }] as const;
  const swarm: CheckedSwarm = {
    labels: {},
    services: new Map([
      service('reader', { 'shoal.reach': `host,${prefix}:80` }),
      service('proxy', { 'shoal.http.proxy': 'true' }),
      service('other', {}, []),
    ]),
    subnets: new Map(),
    nodes: new Map([['192.168.1.2', 'edge']]),
    routes: [
      { network: spec, prefix: '0.0.0.0/0', gateways: ['cloud'] },
      { network: spec, prefix, gateways: ['edge'] },
      { network: spec, prefix: '192.168.0.0/16', gateways: [] },
    ],
  };
  const cases = [
    ['reader', '192.168.1.5:80', /^allowed: .* via edge$/],
    ['reader', '192.168.1.2:22', /^denied: .* via edge$/],
    ['reader', '192.0.2.1:80', /^denied: .* via cloud$/],
    ['reader', '192.168.2.5:80', /^unreachable: .*no gateway/],
    ['reader', '169.254.0.9:80', /^unreachable: .*metadata/],
    ['reader', 'host:80', /^allowed: .* allows it$/],
    ['proxy', '192.168.2.5:80', /^allowed: .* proxy$/],
    ['other', '192.168.2.5:80', /^allowed: .* other$/],
  ] as const;
  for (const [from, to, wanted] of cases) {
    const answer = checkFlow(swarm, from, to);
    const rulings = typeof answer === 'string' ? [] : answer.rulings;
    t.match(rulings.map(({ verdict, reason }) => `${verdict}: ${reason}`).join('\n'), wanted);
  }
});

t.test('a trace ends at the step that fails', async (t) => {
  const [from, edge] = [
    { id: 'n1', hostname: 'cloud' },
    { id: 'n2', hostname: 'edge' },
  ];
  const inState = (state: string) => ({ gateways: [{ node: 'n2', state }] });
  const ends = (result: string) => ({ connect: { result, ms: 1 } });
  const base = {
    client: 'reader.1',
    destination: '192.168.1.5:80',
    route: `${prefix} via edge`,
    hasConflict: false,
    selected: 'n2',
    paths: [],
    ...inState('ready'),
    ...ends('ETIMEDOUT'),
  };
  const cases: [Partial<RouteTraced>, RegExp][] = [
    [{ ...ends('ok'), ...inState('suspect') }, /^reply: connected .*; ok$/],
    [{}, /^reply: no connection .*the host edge reaches it/],
    [ends('ECONNREFUSED'), /^reply: 192.168.1.5:80 refused/],
    [{ bypass: 'eth1' }, /^route: .*to its link eth1/],
    [{ hasConflict: true }, /^route: .*conflicts/],
    [{ selected: undefined, ...inState('down') }, /^gateway: .*edge does not reply/],
    [{ selected: undefined, gateways: [] }, /^gateway: .*no node matches/],
    [inState('no_route'), /^gateway: edge has no route/],
    [{ policy: { verdict: 'denied', reason: 'no rule' } }, /^policy: denied/],
  ];
  for (const [more, wanted] of cases) {
    const last = explainRouteTrace({ ...base, ...more }, from, [from, edge]).at(-1);
    t.match(`${last?.step}: ${last?.text}; ${last?.remedy ?? 'ok'}`, wanted);
  }
});
