import t from 'tap';
import { paint } from '../../../src/cli/terminal/lines.ts';
import { observeAsLeader } from '../../../src/features/alerts/core/observation.ts';
import { buildOverview, findProblems } from '../../../src/features/problems.ts';
import type { Facts, NodeFacts, ServiceFacts } from '../../../src/health/problems/index.ts';
import { findObstacle } from '../../../src/health/status/command.ts';
import { layOutStatus } from '../../../src/health/status/screen.ts';
import type { OpenAlert } from '../../../src/model/alerts/state.ts';
import { NAMESPACE_LABEL, type TaskObject } from '../../../src/model/service-model.ts';
import { cut, down, makeFacts, makeService, makeTask, reporting } from './facts.ts';

const NO_NODE = 'no suitable node (2 nodes not available for new tasks)';
const nodesOf = (site: number) => [4 + 2 * site, 5 + 2 * site] as const;

function instanceService(site: number, name: string, tasks: TaskObject[]): ServiceFacts {
  const stack = `shop-s${site}`;
  const labels = { 'shoal.fleet': 'shop', 'shoal.site': `at=S${site}`, [NAMESPACE_LABEL]: stack };
  return { ...makeService(tasks, 1, {}, `${stack}_${name}`), labels };
}

/**
 * Three managers, and sites of two nodes with a service on each.
 * @param changes The keys are the numbers of nodes.
 */
function makeFleet(
  sites: number,
  changes: Record<number, Partial<NodeFacts>>,
  more: readonly ServiceFacts[] = [],
): Facts {
  const nodes = { ...changes };
  const services = Array.from({ length: sites }, (_, site) =>
    nodesOf(site).map((node) => {
      nodes[node] = { labels: { at: `s${site}` }, ...changes[node] };
      return instanceService(site, `on${node}`, [makeTask('running', 1e6, { node })]);
    }),
  ).flat();
  return makeFacts(nodes, { services: [...services, ...more] }, 3 + 2 * sites);
}

/** Each pair is a site, and the seconds for which it has been offline. */
const offline = (...sites: (readonly [number, number])[]) =>
  Object.fromEntries(sites.flatMap(([site, age]) => nodesOf(site).map((n) => [n, down(age)])));

const list = (facts: Facts) =>
  findProblems(facts).problems.map((one) => `${one.severity} ${one.code} ${one.object.name}`);

t.test('an offline site is one note, whatever its nodes and services lack', async (t) => {
  const waiting = instanceService(0, 'new', [makeTask('pending', 500, { error: NO_NODE })]);
  const changes = { 1: reporting({ paths: [cut(4), cut(5)] }), 4: down(90_000), 5: down(600) };
  const facts = makeFleet(3, changes, [waiting]);
  t.strictSame(list(facts), ['note site_offline at=S0']);
  t.match(findProblems(facts).problems[0], {
    summary: /^site S0 is offline: node4 and node5 are down/,
    sinceMs: facts.atMs - 600_000,
    evidence: { length: 1 },
    nodes: { length: 2 },
  });
  t.notMatch(JSON.stringify(findProblems(facts, undefined, () => '').problems), 'S0', 'in public');
});

t.test('a site with a node that is left is not offline', async (t) => {
  t.strictSame(list(makeFleet(3, { 4: down(600) })), ['failure node_unreachable node4']);
  t.strictSame(list(makeFleet(3, { 4: down(600), 5: { ...down(600), isForwarding: true } })), [
    'failure node_unreachable node4',
    'failure agent_down node5',
  ]);
});

t.test('an offline site hides nothing outside its fleets', async (t) => {
  const other = makeService([makeTask('running', 1e6, { node: 4 })]);
  t.strictSame(list(makeFleet(3, offline([0, 600]), [other])), ['failure site_offline at=S0']);
  t.strictSame(list(makeFleet(3, { 4: down(600), 5: { ...down(600), role: 'manager' } })), [
    'failure site_offline at=S0',
  ]);
  t.strictSame(list(makeFleet(3, { ...offline([0, 600]), 6: down(600) })), [
    'failure node_unreachable node6',
    'note site_offline at=S0',
  ]);
  const plain = makeFleet(3, offline([0, 600]));
  const services = plain.services.map((one) => ({ ...one, labels: {} }));
  t.strictSame(list({ ...plain, services }), ['failure partition swarm']);
});

t.test('most sites going offline together is one failure', async (t) => {
  t.strictSame(list(makeFleet(5, offline([0, 600], [1, 620], [2, 640], [3, 9000]))), [
    'failure site_offline swarm',
    'note site_offline at=S3',
  ]);
  for (const [sites, changes] of [
    [3, offline([0, 600], [1, 9000])],
    [4, offline([0, 600], [1, 600])],
  ] as const)
    t.strictSame(list(makeFleet(sites, changes)), [
      'note site_offline at=S0',
      'note site_offline at=S1',
    ]);
  t.strictSame(list(makeFleet(1, offline([0, 600]))), ['note site_offline at=S0']);
});

const TENTH = offline(...Array.from({ length: 20 }, (_, at) => [10 * at, 600 + at] as const));

t.test('with a tenth of 200 sites offline, the status fits a screen and passes', async (t) => {
  const facts = makeFleet(200, TENTH);
  const overview = buildOverview(facts, findProblems(facts).problems);
  const lines = layOutStatus(overview, { columns: 100, rows: 24 }).map((line) =>
    paint(line, { columns: 100, hasColors: false } as never),
  );
  t.comment(lines.join('\n'));
  t.ok(lines.length < 24);
  t.match(lines[0], /^Swarm is healthy: 20 notes; 363 of 403 nodes ready; 20 sites offline/);
  t.equal(findObstacle(overview, false), undefined, '--wait');
});

t.test('each offline site is one alert, and keeps those of its services open', async (t) => {
  const facts = makeFleet(200, TENTH);
  const { problems } = findProblems(facts);
  t.equal(observeAsLeader(facts, problems, 'warning', []).problems.length, 20);
  const observation = observeAsLeader(facts, problems, 'failure', []);
  t.strictSame(observation.problems, []);
  const isHidden = (name: string) =>
    observation.isHidden({
      ...{ key: `tasks/service/${name}`, code: 'tasks_crashing', severity: 'failure' },
      ...{ object: { kind: 'service', name }, nodes: [] as string[] },
    } as unknown as OpenAlert);
  t.strictSame(['shop-s0_on4', 'shop-s1_on6'].map(isHidden), [true, false]);
});
