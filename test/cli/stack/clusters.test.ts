import t from 'tap';
import { checkClusterOrder, listClusterWarnings } from '../../../src/cli/stack/clusters.ts';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import type { NetworkId } from '../../../src/model/swarm-model.ts';

type Change = (n: number) => Partial<ServiceSpec> & { container?: object; network?: string };

function specOf(n: number, change: Change): ServiceSpec {
  const { container, network = 'default', ...rest } = change(n);
  const networks = [{ target: network as NetworkId, aliases: [`db${n}`] }];
  const task = { container: { image: 'db', ...container }, networks };
  return { name: `s_db${n}`, labels: {}, mode: { kind: 'replicated', replicas: 1 }, task, ...rest };
}

const volume = (source: string, more = {}) => ({
  container: { mounts: [{ type: 'volume', source, target: '/data', ...more }] },
});
const ownData: Change = (n) => volume(`data${n}`);
const declared = (value: string) => ({ labels: { 'shoal.cluster': value } });
const checked = { container: { health: { test: ['CMD', 'true'] } } };
const AT_ONCE = /^s_db1, s_db2.* s_db3 look like members.*shoal\.cluster=NAME/;

const CASES: readonly [string, Change, RegExp | undefined, restarted?: number][] = [
  ['members with their own data', ownData, AT_ONCE],
  ['members that name each other', () => ({ container: { args: ['db1:80,db2:80'] } }), AT_ONCE],
  ['one member changes', ownData, undefined, 1],
  ['a first deployment', ownData, undefined, 0],
  ['stateless look-alikes', () => checked, undefined],
  ['each names only itself', (n) => ({ container: { env: [`NAME=db${n}`] } }), undefined],
  ['workers with one shared volume', () => volume('uploads'), undefined],
  ['read-only volumes', (n) => volume(`site${n}`, { readOnly: true }), undefined],
  ['tenants on their own networks', (n) => ({ ...ownData(n), network: `n${n}` }), undefined],
  ['a declared cluster', () => ({ ...declared('db'), ...checked }), undefined],
  ['no health check', () => declared('db'), /no health check .* 15 s/],
  ['no health check, and nothing restarts', () => declared('db'), undefined, 0],
  [
    'no health check, but a monitor period',
    () => ({ ...declared('db'), update: { parallelism: 1, monitorMs: 9000 } }),
    undefined,
  ],
  ['together', () => declared('db,together'), undefined],
  [
    'members disagree',
    (n) => declared(n === 2 ? 'db,together' : 'db'),
    /together on s_db2, but not on s_db1/,
    0,
  ],
  [
    'an overridden setting',
    () => ({ ...declared('db'), ...checked, update: { parallelism: 1, order: 'start-first' } }),
    /overrides the update_config/,
  ],
];

for (const [name, change, wanted, restarted = 3] of CASES)
  t.test(name, async (t) => {
    const services = [1, 2, 3].map((n) => ({ spec: specOf(n, change), restarts: n <= restarted }));
    const warnings = listClusterWarnings(services);
    t.equal(warnings.length, wanted ? 1 : 0, warnings.join('\n'));
    if (wanted) t.match(warnings[0], wanted);
  });

t.test('members that start together cannot depend on each other', async (t) => {
  const check = (first: string, second: string) => () =>
    checkClusterOrder([
      { name: 'a', where: 'a', dependsOn: [], parsed: declared(first) },
      {
        name: 'b',
        where: 'b',
        dependsOn: [{ service: 'a', condition: 'service_started' }],
        parsed: declared(second),
      },
    ]);
  t.throws(check('db,together', 'db'), /b.depends_on: a is in the same cluster/);
  t.doesNotThrow(check('db', 'db'));
  t.doesNotThrow(check('other,together', 'db,together'));
});
