import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import type { ServiceSpec } from '../../src/model/service-model.ts';
import { isFailedState } from '../../src/model/task-predicates.ts';
import { IS_SAMPLE } from '../support/seeds.ts';
import { Chain, OutageClock, type Shape, siteService } from './shops/chain.ts';
import type { ShopNode } from './shops/node.ts';

const SHAPES: readonly Shape[] = ['global', 'replicated', 'pinned', 'start-first'];
const DOWNLOAD_MS = 4000;

function start(seed: number, nodes: string[], shape: Shape, more: Partial<ServiceSpec> = {}) {
  const chain = new Chain(seed, { sites: { paris: nodes }, downloadMs: DOWNLOAD_MS });
  chain.deploy({ ...siteService('shop', shape, 'node.labels.site==paris', 'rollback'), ...more });
  chain.pass(30_000);
  const served = () => chain.listServed('shop').join(' ');
  const outage = new OutageClock(chain, () => served() === '');
  for (const node of chain.nodes) node.onProcess = () => outage.update();
  const status = () => chain.service('shop').updateStatus;
  const listFailed = () =>
    chain.world.tasksOf('shop').filter(({ status }) => isFailedState(status.state));
  const home = chain.nodes.find((node) => node.listServing('shop').length > 0) as ShopNode;
  return { chain, served, outage, status, listFailed, home };
}

for (const shape of SHAPES) {
  t.test(`${shape}: an update waits for a site's only node, and resumes`, async (t) => {
    const { chain, served, outage, status, listFailed, home } = start(1, ['a'], shape);
    home.setDisk('broken');
    chain.update('shop', 'v2');
    chain.pass(600_000);
    t.strictSame([served(), outage.update().longestMs], ['v1@a', 0], 'the old task keeps serving');
    t.equal(status()?.state, 'updating');
    home.setDisk('working');
    chain.pass(120_000);
    t.strictSame([served(), status()?.state, listFailed()], ['v2@a', 'completed', []]);
  });

  t.test(`${shape}: a fault at any time of an update is no verdict on it`, async (t) => {
    for (let seed = 1; seed <= (IS_SAMPLE ? 8 : 40); seed++) {
      const prng = new Prng(seed);
      const nodes = seed % 2 ? ['a'] : ['a', 'b'];
      const { chain, served, status, listFailed, home } = start(seed, nodes, shape);
      chain.update('shop', 'v2');
      chain.pass(prng.nextBelow(2 * DOWNLOAD_MS));
      home.setDisk('broken');
      chain.pass(prng.nextBelow(200_000));
      home.setDisk('working');
      chain.pass(200_000);
      const expected = shape === 'global' && nodes.length > 1 ? /^v2@a v2@b$/ : /^v2@[ab]$/;
      t.match([served(), status()?.state], [expected, /^completed$/], `seed ${seed}`);
      t.strictSame(listFailed(), []);
      chain.checkReports('shop');
    }
  });
}

t.test('replicas are updated on another node while the fault lasts', async (t) => {
  const mode = { kind: 'replicated', replicas: 4 } as const;
  const { chain, served, status, home } = start(1, ['a', 'b'], 'start-first', { mode });
  home.setDisk('broken');
  chain.update('shop', 'v2');
  chain.pass(120_000);
  t.strictSame([served(), status()?.state], ['v2@b v2@b v2@b v2@b', 'completed']);
});

t.test('a bad version is still rolled back beside a node with a fault', async (t) => {
  const { chain, served, status, home } = start(1, ['a', 'b'], 'start-first');
  home.setDisk('broken');
  chain.update('shop', 'v2:crash');
  chain.pass(200_000);
  t.match([served(), status()?.state], [/^v1@[ab]$/, 'rollback_completed']);
});

t.test('a node that does not notice its fault gets the release rolled back', async (t) => {
  const { chain, status, home } = start(1, ['a'], 'replicated');
  home.setDisk('unnoticed');
  chain.update('shop', 'v2');
  chain.pass(120_000);
  t.match(status()?.state, /^rollback/);
});
