import { mkdirSync, readdirSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { PEER_PATHS } from '../../../../src/features/images/wire/protocol.ts';
import { digestHex, localTagOf } from '../../../../src/model/images.ts';
import { Bed, type NodeOptions } from './bed.ts';
import { createImage, digestOf } from './fake-engine.ts';
import { indexOf, listen, manifestOf, serveManifests } from './registries.ts';

const real = createImage([Buffer.from('real')]);
const forged = createImage([Buffer.from('forged')]);
const MANIFEST = manifestOf(real);
const INDEX = indexOf(['arm64', manifestOf(createImage([], 'arm64'))], ['amd64', MANIFEST]);
const PIN = digestHex(digestOf(INDEX));
const platform = 'linux/amd64';
const A = { site: 'a' };

async function open(t: Test, nodes: Readonly<Record<string, NodeOptions>>) {
  const bed = await Bed.open(t, nodes);
  const registry = { reads: 0, refusals: 0 };
  const host = await listen(t, (incoming, response) => {
    if (++registry.reads <= registry.refusals) response.writeHead(429).end();
    else serveManifests([INDEX, MANIFEST])(incoming, response);
  });
  const image = `${host}/app:1@${digestOf(INDEX)}`;
  const pull = (id: string) => {
    bed.give(id, image, real);
    return bed.node(id).exchange.afterPull(image, undefined);
  };
  const copyOn = (id: string) => bed.node(id).engine.tags.get(localTagOf(image) ?? '')?.digest;
  const manifestsOf = (id: string) => `${bed.node(id).folder}.manifests`;
  return { bed, registry, image, pull, copyOn, manifestsOf };
}

t.test(
  'one node reads the manifests for all, and a manager takes the image from a worker',
  async (t) => {
    const workers = ['w1', 'w2', 'w3', 'w4'];
    const nodes = { m1: { hasEngine: false }, m2: {}, w1: {}, w2: {}, w3: {}, w4: {}, w5: {} };
    const { bed, registry, image, pull, copyOn, manifestsOf } = await open(t, nodes);
    await Promise.all(workers.map(pull));
    t.equal(registry.reads, 2);
    for (const id of ['m1', 'm2', ...workers])
      t.strictSame(readdirSync(manifestsOf(id)), [PIN], id);
    for (const id of ['m2', ...workers]) rmSync(manifestsOf(id), { recursive: true });
    for (const id of workers) bed.node(id).engine.store = 'containerd';
    await bed.obtain('m2', image);
    t.equal(copyOn('m2'), real.digest, 'a manager without an engine has kept the manifests');
    writeFileSync(join(manifestsOf('m1'), PIN, PIN), 'damaged');
    await bed.obtain('w5', image);
    t.equal(copyOn('w5'), real.digest);
    await pull('w1');
    t.strictSame(
      [
        registry.reads,
        (await bed.ask('w1', 'm1', PEER_PATHS.manifests, { image, platform })).status,
      ],
      [2, 200],
      'the next pull repairs it, from memory',
    );
  },
);

t.test('three nodes try a failing registry, and a lost node passes its turn on', async (t) => {
  const nodes = { m1: {}, w1: {}, w2: {}, w3: {}, w4: {} };
  const failing = await open(t, nodes);
  failing.registry.refusals = 99;
  await Promise.all(Object.keys(nodes).map(failing.pull));
  t.equal(failing.registry.reads, 3);

  const { bed, image, pull, manifestsOf } = await open(t, nodes);
  // Only the lost turn is short.
  const { times } = bed.node('m1');
  times.answerMs = 1500;
  bed.state.assign('w1', image);
  t.match(await bed.ask('w1', 'm1', PEER_PATHS.pulled, { image, platform }), {
    body: { isYourTurn: true },
  });
  times.answerMs = 30_000;
  await pull('m1');
  t.strictSame(readdirSync(manifestsOf('m1')), [PIN]);
});

t.test('a site pulls once, and the next node pulls if the first one fails', async (t) => {
  const site = ['w1', 'w2', 'w3', 'w4', 'w5', 'w6'];
  const { bed, image, pull } = await open(t, {
    m1: {},
    ...Object.fromEntries(site.map((id) => [id, A])),
  });
  let pulls = 0;
  const pullOn = (id: string) => async () => {
    if (++pulls === 1) throw new Error('connection refused');
    void pull(id);
  };
  const ends = await Promise.allSettled(
    site.map((id) => bed.obtain(id, image, { pull: pullOn(id) })),
  );
  t.equal(pulls, 2);
  const failures = ends.flatMap((end) => (end.status === 'rejected' ? end.reason.message : []));
  t.match(failures, [/^connection refused; no other node can supply the image/]);
  t.strictSame(
    site.flatMap((id) => [...bed.node(id).engine.tags.keys()]).sort(),
    [image, ...Array(4).fill(localTagOf(image))],
    "no node gets a tag of the sender's archive",
  );
});

t.test("without manifests only a manager's word counts", async (t) => {
  const { bed, image, copyOn } = await open(t, { m1: {}, m2: {}, w1: A, w2: A, w3: A, w4: A });
  for (const id of ['w1', 'w2']) bed.give(id, image, forged);
  for (const id of ['m1', 'w3'])
    await t.rejects(bed.obtain(id, image), /is on w\d, w\d, but no node has its manifest/);
  bed.give('w2', image, real);
  bed.give('m1', image, forged);
  bed.give('m2', image, real);
  await t.rejects(bed.obtain('w3', image), /m\d, m\d have different images/);
  bed.node('m1').engine.tags.clear();
  await bed.obtain('w3', image);
  t.equal(copyOn('w3'), real.digest);
  t.equal(bed.node('m2').engine.saves, 0, 'the bytes come from the site');
  bed.node('m2').engine.store = 'containerd';
  await bed.obtain('w4', image);
  t.equal(copyOn('w4'), real.digest);
});

const FORGERIES = {
  'its own manifest': [manifestOf(forged)],
  'the real index and its own manifest': [INDEX, manifestOf(forged)],
  'its own index': [indexOf(['amd64', manifestOf(forged)]), manifestOf(forged)],
  'the real chain beside its own manifest': [manifestOf(forged), INDEX, MANIFEST],
};

for (const [what, manifests] of Object.entries(FORGERIES))
  t.test(`a forged image is refused from a peer that sends ${what}`, async (t) => {
    const { bed, image, pull, copyOn } = await open(t, { m1: {}, w1: A, w2: A, w3: {} });
    bed.give('w1', image, forged);
    await bed.ask('w1', 'm1', PEER_PATHS.pulled, { image, platform, manifests });
    await bed.replace('w1', forged, (response, layer) => response.end(layer), manifests);
    for (const id of ['w2', 'm1']) {
      await t.rejects(bed.obtain(id, image), /w1: its manifests do not match|on w1 does not match/);
      t.equal(copyOn(id), undefined);
    }
    await pull('w3');
    await bed.obtain('w2', image);
    t.equal(copyOn('w2'), real.digest);
  });

t.test('manifests are only for nodes with such a task, and unused ones are limited', async (t) => {
  const { bed, image, pull, manifestsOf } = await open(t, { m1: {}, w1: {}, w2: {} });
  const used = digestOf('used');
  bed.state.service = { image, previous: `app@${used}` };
  const names = [digestHex(used), ...Array.from({ length: 257 }, (_, at) => `old${at}`)];
  for (const [at, name] of names.entries()) {
    mkdirSync(join(manifestsOf('m1'), name), { recursive: true });
    utimesSync(join(manifestsOf('m1'), name), at, at);
  }
  await pull('w1');
  const left = readdirSync(manifestsOf('m1'));
  t.strictSame(
    [PIN, ...names].filter((name) => !left.includes(name)),
    ['old0'],
  );
  for (const path of [PEER_PATHS.pulled, PEER_PATHS.manifests]) {
    t.equal((await bed.ask('w2', 'm1', path, { image, platform })).status, 403);
    t.equal((await bed.ask('w1', 'm1', path, { image: 'app@sha256:/', platform })).status, 400);
  }
});
