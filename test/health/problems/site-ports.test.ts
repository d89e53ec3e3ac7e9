/** Sites share ports and floating addresses, and each has its own problems with them. */
import t from 'tap';
import { buildOverview, findProblems } from '../../../src/features/problems.ts';
import { problemsByService } from '../../../src/health/page/node/problem-blocks.ts';
import type { Facts, NodeFacts } from '../../../src/health/problems/core/facts.ts';
import type { NodeReport } from '../../../src/health/problems/wire/node-report.ts';
import { buildTables } from '../../../src/health/status/tables.ts';
import { down, makeFacts, makeService, makeTask, NOW_MS, reporting } from './facts.ts';

const ADDRESS = '192.168.1.50';
type Changes = Readonly<Record<number, Partial<NodeFacts>>>;

/** node3 and node4 are in Berlin, and node5 in Paris. */
function factsOf(changes: Changes, labels = {}): Facts {
  const sites = [undefined, undefined, 'berlin', 'Berlin', 'paris'];
  const nodes = sites.map((site, at) => [
    at + 1,
    { labels: site ? { site } : {}, ...changes[at + 1] },
  ]);
  const serviceAt = (site: string, node: number) => ({
    ...makeService([makeTask('running', 600, { node })], 1, {}, site),
    labels: { ...labels, 'shoal.site': `site=${site}` },
  });
  return makeFacts(Object.fromEntries(nodes), {
    services: [serviceAt('berlin', 4), serviceAt('paris', 5)],
  });
}

const findLasting = (facts: Facts) =>
  findProblems({ ...facts, atMs: NOW_MS + 10_000 }, findProblems(facts).firstSeen).problems;
const brief = (facts: Facts) =>
  findLasting(facts)
    .flatMap(({ code, object, effects }) => [`${code} ${object.name}`, ...effects])
    .filter((text) => /^(?:port|address)/.test(text));

t.test(
  "a port that none of its site's nodes can open is a problem of that site alone",
  async (t) => {
    const counters = {
      port: 'tcp/8080',
      openFlows: 0,
      flows: 0,
      failures: 0,
      refused: 0,
      bytesUp: 0,
      bytesDown: 0,
      readyTasks: 1,
    };
    const ports = (service: string): Partial<NodeReport> => ({ ports: [{ ...counters, service }] });
    const closed = reporting({ addresslessServices: ['berlin'], ...ports('berlin') });
    t.strictSame(brief(factsOf({ 3: closed })), []);
    const facts = factsOf({ 3: closed, 4: closed, 5: reporting(ports('paris')) });
    t.strictSame(brief(facts), ['port_taken tcp/8080 of berlin']);
    const overview = buildOverview(facts, findLasting(facts));
    t.strictSame([...problemsByService(overview).keys()], ['berlin']);
    const { rows = [] } = buildTables(overview).find(({ noun }) => noun === 'port') ?? {};
    t.strictSame(
      rows.map(({ tone }) => tone),
      ['bad', undefined],
    );
  },
);

t.test('a port is closed only if every node that should open it says so', async (t) => {
  const taken = (name: string) =>
    reporting({
      notices: [{ code: 'port_taken', object: { kind: 'port', name }, text: '', remedy: '' }],
    });
  const targetPort = factsOf({}).services[0]?.ports[0]?.targetPort ?? 0;
  const deaf = (onLoopback: number[]) =>
    reporting({
      deafTasks: [{ service: 'berlin', listensOn: [], onLoopback, since: { ageMs: 0 } }],
    });
  const berlin = taken('tcp/8080 of berlin');
  const rows: [string, Changes, boolean][] = [
    ['one of two nodes', { 3: berlin }, false],
    ['both nodes', { 3: berlin, 4: berlin }, true],
    ['the other is down', { 3: down(600), 4: berlin }, true],
    ['the other gave no report', { 3: { report: undefined }, 4: berlin }, false],
    [
      'the other has no such address',
      { 3: reporting({ addresslessServices: ['berlin'] }), 4: berlin },
      true,
    ],
    ['the task listens only on loopback', { 4: deaf([targetPort]) }, true],
    ['the task may still be starting', { 4: deaf([]) }, false],
    ['another port', { 3: taken('tcp/81 of berlin'), 4: berlin }, false],
  ];
  for (const [what, changes, isClosed] of rows)
    t.strictSame(
      buildOverview(factsOf(changes), []).services.map(({ closedPorts }) => closedPorts),
      [isClosed ? ['tcp/8080 of berlin'] : undefined, undefined],
      what,
    );
});

t.test('each site elects its own holder of an address', async (t) => {
  const as = (state: string, holder: number) =>
    reporting({ addresses: [{ address: ADDRESS, state, holder: `n${holder}`, servedCount: 1 }] });
  const unable = reporting({
    addresses: [{ address: ADDRESS, state: 'unable', obstacle: 'no_link' }],
  });
  const healthy = { 3: as('holder', 3), 4: as('standby', 3), 5: as('holder', 5) };
  const withAddress = (changes: Changes) =>
    factsOf({ ...healthy, ...changes }, { 'shoal.address': ADDRESS });
  const rows: [string, Changes, string[]][] = [
    ['two holders, and a site of one node', {}, []],
    ['an offline site', { 5: down(600) }, []],
    ['two holders at a site', { 4: as('holder', 4) }, [`address_split ${ADDRESS} at berlin`]],
    ['no holder at a site', { 5: unable }, [`address_unheld ${ADDRESS} at paris`]],
    ['no standby', { 4: unable }, [`address_no_standby ${ADDRESS} at berlin`]],
    ['two sites on one LAN', { 5: as('standby', 3) }, [`address_conflict ${ADDRESS} at paris`]],
  ];
  for (const [title, changes, expected] of rows)
    t.strictSame(brief(withAddress(changes)), expected, title);
  t.match(buildOverview(withAddress({}), []).addresses, [
    { services: ['berlin'], holders: ['node3'], standbys: ['node4'] },
    { services: ['paris'], holders: ['node5'] },
  ]);
});
