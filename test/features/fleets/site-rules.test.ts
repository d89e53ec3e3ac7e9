import t from 'tap';
import { buildOverview, findProblems } from '../../../src/features/problems.ts';
import { buildTables } from '../../../src/health/status/tables.ts';
import type { FleetSite } from '../../../src/model/fleets/fleet.ts';
import { makeFleetOverview } from '../../health/page/fleets.ts';
import { ago, makeFacts, makeService } from '../../health/problems/facts.ts';

function list(changes: readonly Partial<FleetSite>[], disclose?: () => string) {
  const sites = changes.map((one) => ({ state: 'absent', nodes: ['node4'], ...one }) as FleetSite);
  const fleets = [{ name: 'shop', key: 'site', nowMs: 0, sites, releases: [] }];
  return findProblems(makeFacts({}, { fleets }), undefined, disclose).problems;
}

t.test('the sites that lack a fleet are one note', async (t) => {
  const [one] = list([{ site: 'lyon' }, { site: 'nice', state: 'serving' }]);
  t.has(one, { severity: 'note', summary: 'shop is not deployed at site lyon' });
  t.match(one?.remedy, "'shoal stack deploy --per site --site lyon shop'");
  t.strictSame(
    list([{ site: 'lyon' }, { site: 'nice' }]).map(({ summary }) => summary),
    ['shop is not deployed at sites lyon and nice'],
  );
  t.match(list([{ site: 'São Paulo' }])[0]?.remedy, '--site SITE shop');
  t.notMatch(JSON.stringify(list([{ site: 'lyon' }], () => '')), 'lyon', 'in public');
  t.strictSame(list([{ site: 'lyon', isHeld: true }]), []);
});

t.test('the public overview has no value of a label, and no error', async (t) => {
  const { sites = [] } = makeFleetOverview(3).fleets?.[0] ?? {};
  const facts = makeFacts(
    {},
    { fleets: [{ name: 'shop', key: 'k', nowMs: 0, sites, releases: [] }] },
  );
  t.match(JSON.stringify(buildOverview(facts, [])), /Town.*hunter2/);
  const open = buildOverview(facts, [], undefined, true);
  t.notMatch(JSON.stringify(open), /Town|hunter2/);
  t.strictSame(
    open.fleets?.[0]?.sites.map(({ site }) => site),
    ['shop-1', 'the site of node2', 'shop-3'],
  );
});

t.test('the status has one row for a fleet', async (t) => {
  t.has(buildTables(makeFleetOverview(200))[0]?.rows[0]?.cells[2], {
    text: '1 failed (Town 1), 1 absent (Town 2), 20 pending (Town 3, Town 4, Town 5 and 17 more), 178 serving',
  });
});

t.test('a site without nodes is one problem, whose remedy moves no task', async (t) => {
  const labels = { 'com.docker.stack.namespace': 'shop-sao-paulo' };
  const services = ['web', 'db'].map((name) => ({
    ...makeService([], 1, {}, `shop-sao-paulo_${name}`),
    labels,
    ports: [],
  }));
  const find = (state: FleetSite['state']) => {
    const sites = [
      { site: 'São Paulo', stack: 'shop-sao-paulo', state, nodes: [] } as unknown as FleetSite,
    ];
    const facts = makeFacts(
      {},
      { services, fleets: [{ name: 'shop', key: 'site', nowMs: 0, sites, releases: [] }] },
    );
    return findProblems(facts, findProblems({ ...facts, atMs: ago(600) }).firstSeen).problems;
  };
  t.strictSame(
    find('degraded').map(({ code }) => code),
    ['tasks_missing', 'tasks_missing'],
  );
  const [problem, ...others] = find('orphaned');
  t.has(problem, { code: 'site_orphaned', severity: 'warning' });
  t.match(problem?.remedy, "'shoal stack rm --site sao-paulo shop'");
  t.strictSame(others, []);
});

t.test('the public overview does not quote a crash', async (t) => {
  const site = { site: 'a', state: 'serving', nodes: [], crash: { atMs: 0, text: 'hunter2' } };
  const fleets = [
    { name: 'shop', key: 'k', nowMs: 0, sites: [site as unknown as FleetSite], releases: [] },
  ];
  t.notMatch(
    JSON.stringify(buildOverview(makeFacts({}, { fleets }), [], undefined, true)),
    'hunter2',
  );
});
