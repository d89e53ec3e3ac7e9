import { statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../../src/base/logger.ts';
import { listOwnImages } from '../../../../src/features/images/core/garbage.ts';
import { listSpareCopies } from '../../../../src/features/images/core/private-images.ts';
import { PullLedger } from '../../../../src/features/images/node/pull-ledger.ts';
import { PEER_PATHS } from '../../../../src/features/images/wire/protocol.ts';
import { localTagOf } from '../../../../src/model/images.ts';
import { temporaryFolder } from '../../../api/harness.ts';
import { Bed, type NodeOptions, nodeView, State } from './bed.ts';
import { createImage, digestOf } from './fake-engine.ts';
import { encodeLogin, LOGIN, listen, manifestOf, serveManifests } from './registries.ts';

const HOUR_MS = 3_600_000;
const registryAuth = encodeLogin(LOGIN);
const content = createImage([Buffer.from('private')]);
const DIGEST = digestOf(manifestOf(content));

t.test('an image belongs to Shoal only if its pulls explain all of its names', async (t) => {
  const cases: [pulled: string, ownsName: boolean, names: string[], isOwn: boolean][] = [
    ['app', true, ['docker.io/library/app:latest', `docker.io/library/app@${DIGEST}`], true],
    [`r:5000/app:1@${DIGEST}`, true, [`r:5000/app@${DIGEST}`], true],
    [`app:1@${DIGEST}`, true, ['app:1', `app@${DIGEST}`], false],
    ['app:1', true, ['app:1', 'app:keep'], false],
    ['app:1', true, ['app:1', `other@${DIGEST}`], false],
    ['app:1', false, ['app:1'], false],
    ['app:1', false, [], true],
  ];
  for (const [image, ownsName, names, isOwn] of cases) {
    const own = listOwnImages([{ id: 'a', names }], [{ image, id: 'a', ownsName, atMs: 0 }], 1);
    t.equal(own.length === 1, isOwn, `${image}: ${names}`);
  }
});

t.test('the ledger survives a restart, damage and a failing disk', async (t) => {
  const path = join(temporaryFolder(t), 'pulled');
  const owned = async (ledger = new PullLedger(path, silentLogger)) =>
    (await ledger.retain(() => true)).map(({ ownsName }) => ownsName);
  const unwritable = new PullLedger(`${path}.absent/file`, silentLogger);
  for (const ledger of [new PullLedger(path, silentLogger), unwritable]) {
    await ledger.add({ image: 'ours', id: 'a' }, 0);
    await ledger.add({ image: 'ours', id: 'b', previousId: 'a' }, 0);
    await ledger.add({ image: 'theirs', id: 'd', previousId: 'c' }, 0);
  }
  t.strictSame(await owned(), [true, true, false]);
  t.strictSame(await owned(unwritable), [true, true, false]);
  writeFileSync(path, '{"schema":1,"ima');
  t.strictSame(await owned(), []);
});

t.test('a worker under pressure removes the oldest images that nothing needs', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: {} });
  const { engine, exchange, folder } = bed.node('w1');
  const needed = ['foreign', 'current', 'previous', 'released', 'elsewhere', 'stopped', 'recent'];
  for (const [at, name] of [...needed, 'older', 'old'].entries()) {
    const image = createImage([Buffer.from(name)]);
    engine.tags.set(name, image);
    if (name === 'stopped') engine.containers.push({ ImageID: image.digest });
    const atMs = name === 'recent' ? 5 * HOUR_MS - 1 : at;
    if (name !== 'foreign')
      await exchange.collector.record({ image: name, id: image.digest }, atMs);
  }
  bed.state.service = { image: 'docker.io/library/current:latest', previous: 'previous' };
  bed.state.released = ['released'];
  bed.state.assign('m1', 'elsewhere');
  const collect = async (hour: number) => {
    await exchange.collector.tick(hour * HOUR_MS);
    return [...engine.tags.keys()];
  };
  t.strictSame(await collect(1), [...needed, 'older', 'old'], 'nothing without pressure');
  engine.capacity = needed.length + 1;
  bed.state.staleMs = 1000;
  await t.rejects(collect(2), /no quorum/);
  t.ok(engine.tags.has('older'));
  bed.state.staleMs = undefined;
  t.strictSame(await collect(3), [...needed, 'old'], 'only as much as necessary');
  engine.capacity = 0;
  t.strictSame(await collect(4), needed);
  const { ino } = statSync(`${folder}.pulled`);
  t.strictSame(await collect(5), needed);
  t.equal(statSync(`${folder}.pulled`).ino, ino, 'an idle pass writes nothing');
  const { digest: id = '' } = engine.tags.get('recent') ?? {};
  await exchange.collector.record({ image: 'recent', id }, 6 * HOUR_MS);
  t.strictSame(await collect(6.01), needed);
  t.strictSame(await collect(6.05), needed.slice(0, -1), 'a recent pull is reconsidered soon');
  engine.tags.set('recent', createImage([Buffer.from('recent')]));
  await exchange.collector.record({ image: 'recent', id }, 365 * 24 * HOUR_MS);
  t.strictSame(await collect(7), needed.slice(0, -1), 'a pull from before the clock went back');
});

t.test('a private image is placed on two suitable nodes', async (t) => {
  const image = `app@${DIGEST}`;
  const place = (m1: NodeOptions, running: string[], change?: (state: State) => unknown) => {
    const state = new State();
    state.all.nodes.push(nodeView('w1'), nodeView('w2'), nodeView('m1', { ...m1 }));
    state.service = { image, registryAuth };
    for (const id of running) state.assign(id, image, 'running');
    change?.(state);
    return listSpareCopies(state)
      .map(({ node }) => node.id)
      .join();
  };
  t.equal(place({}, ['w2']), 'm1');
  t.equal(place({}, ['m1', 'm1']), 'w1');
  t.equal(place({}, ['w1', 'w2']), '');
  t.equal(place({}, []), 'm1,w1', 'a job that has not run yet');
  t.equal(
    place({}, [], (state) => state.assign('w1', image)),
    '',
    'the first pull is running',
  );
  for (const unfit of [{ hasEngine: false }, { isMetered: true }])
    t.equal(place(unfit, ['w2']), 'w1', JSON.stringify(unfit));
  const distrust = ({ all }: State) =>
    Object.assign(all.nodes[0]?.spec ?? {}, { labels: { 'shoal.untrusted': 'true' } });
  t.equal(place({}, ['m1'], distrust), 'w2');
  const toArm = ({ all }: State) =>
    Object.assign(all.nodes[2]?.description ?? {}, { architecture: 'aarch64' });
  t.equal(place({}, ['w2'], toArm), 'w1');
  t.equal(
    place({}, ['w1', 'w2'], ({ all }) => Object.assign(all.nodes[0] ?? {}, { state: 'down' })),
    'm1',
  );
  for (const service of [
    { image },
    { image, registryAuth: 'e30=' },
    { image: 'app:1', registryAuth },
  ])
    t.equal(
      place({}, [], (state) => Object.assign(state, { service })),
      '',
      JSON.stringify(service),
    );
});

async function deployPrivate(t: Test, m1: NodeOptions) {
  const bed = await Bed.open(t, { m1: { ...m1 }, w1: {}, w2: {}, w3: {} });
  const image = `${await listen(t, serveManifests([manifestOf(content)]))}/app@${DIGEST}`;
  bed.state.service = { image, registryAuth };
  const has = (id: string) => bed.node(id).engine.tags.has(localTagOf(image) ?? '');
  return { bed, image, has, spares: bed.node('m1').exchange.spares };
}

for (const holder of ['m1', 'w1'])
  t.test(`a spare copy on ${holder} outlives the login and the first host`, async (t) => {
    const { bed, image, has, spares } = await deployPrivate(t, { hasEngine: holder === 'm1' });
    const { engine, exchange } = bed.node(holder);
    bed.give('w2', image, content);
    await bed.node('w2').exchange.afterPull(image, undefined);
    engine.capacity = -1;
    await spares.reconcile(0);
    t.match(spares.problems, [{ severity: 'note', text: /service web.*disk is almost full/ }]);
    engine.capacity = Infinity;
    await spares.reconcile(1000);
    t.notOk(has(holder), 'retries back off');
    await spares.reconcile(60_000);
    t.strictSame([has(holder), spares.problems], [true, []]);
    t.equal((await bed.ask('w3', 'm1', PEER_PATHS.sources, { image, near: [] })).status, 403);
    for (const hour of [0, 2]) await exchange.replicator.tick(Date.now() + hour * HOUR_MS);
    bed.stop('w2');
    await bed.obtain('w3', image);
    t.ok(has('w3'));
    bed.state.service = undefined;
    bed.state.all.tasks.length = 0;
    await exchange.replicator.tick(Date.now() + 4 * HOUR_MS);
    t.notOk(has(holder), 'the copy goes with its service');
  });

t.test(
  'a manager pulls an image that no task has run, and keeps the login to itself',
  async (t) => {
    const { bed, image, has, spares } = await deployPrivate(t, {});
    const pulls: unknown[] = [];
    for (const id of ['m1', 'w1'])
      bed.node(id).engine.onPull = (auth) => {
        pulls.push([id, auth]);
        bed.node(id).engine.tags.set(image, content);
        return {};
      };
    await spares.reconcile(0);
    t.strictSame([pulls, has('w1')], [[['m1', registryAuth]], true]);
  },
);
