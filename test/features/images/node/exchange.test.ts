import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import type { ClientRequest } from 'node:http';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import t from 'tap';
import type { Call } from '../../../../src/api/index.ts';
import { PEER_PATHS } from '../../../../src/features/images/wire/protocol.ts';
import type { Caller } from '../../../../src/model/access.ts';
import { digestHex, formatBuiltImage, UPLOAD_PATHS } from '../../../../src/model/images.ts';
import { until } from '../../../support/until.ts';
import { Bed } from './bed.ts';
import { createImage, digestOf } from './fake-engine.ts';

const BYTES = 300_000;
const HOUR_MS = 3_600_000;
const base = randomBytes(BYTES);
const v1 = createImage([base, randomBytes(2000)]);
const v2 = createImage([base, randomBytes(2000)]);
const [BUILT, BUILT2] = [formatBuiltImage('web', v1.digest), formatBuiltImage('web', v2.digest)];
const PULLED = `registry.test/app:1@${digestOf('manifest')}`;
const [A, B] = [{ site: 'a' }, { site: 'b' }];
const SIX = ['w1', 'w2', 'w3', 'w4', 'w5', 'w6'];
const SITE = { m1: {}, ...Object.fromEntries(SIX.map((id) => [id, B])) };

const tagsOf = (bed: Bed, id: string) =>
  Object.fromEntries([...bed.node(id).engine.tags].map(([tag, { digest }]) => [tag, digest]));
const pathOf = (bed: Bed, id: string, blob: Buffer) =>
  join(bed.node(id).folder, digestHex(digestOf(blob)));

t.test('an engine that does not answer is reported as unavailable', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: { hasEngine: false } });
  await bed.upload('m1', v1);
  for (const image of [BUILT, PULLED])
    t.match(await bed.obtain('w1', image).catch((error) => error), { isUnavailable: true }, image);
});

t.test(
  'six nodes of a site fetch a built image from another site once, and then only its new layer',
  async (t) => {
    const bed = await Bed.open(t, { ...SITE, m1: { hasEngine: false }, m2: {} });
    t.match(await bed.upload('m1', v1), { result: { nodes: ['m1', 'm2'] } });
    await Promise.all(SIX.map((id) => bed.obtain(id, BUILT)));
    const overUplink = () => bed.sentBytes('m1', ...SIX) + bed.sentBytes('m2', ...SIX);
    t.ok(overUplink() > BYTES && overUplink() < 1.2 * BYTES, `${overUplink()} bytes`);
    for (const id of SIX) t.strictSame(tagsOf(bed, id), { [BUILT]: v1.digest });

    for (const id of SIX) rmSync(bed.node(id).folder, { recursive: true });
    bed.node('w6').engine.store = 'containerd';
    await bed.upload('m1', v2);
    const total = () =>
      ['m1', 'm2', ...SIX].reduce((sum, id) => sum + bed.sentBytes(id, ...SIX), 0);
    const before = total();
    for (const id of SIX) await bed.obtain(id, BUILT2);
    t.ok(total() - before < BYTES / 2, `${total() - before} bytes`);
    for (const id of SIX) t.equal(tagsOf(bed, id)[BUILT2], v2.digest);
  },
);

t.test('a node gets only images of its own tasks, from a manager and from a worker', async (t) => {
  const bed = await Bed.open(t, { m1: {}, m2: {}, w1: {}, w2: {} });
  const own = createImage([randomBytes(100)]);
  const { image: OWN } = await bed.upload('m1', own);
  await bed.upload('m1', v1);
  for (const image of [BUILT, OWN]) await bed.obtain('w1', image);
  bed.state.assign('w2', BUILT, 'shutdown');
  bed.state.assign('w2', OWN);
  for (const server of ['m1', 'w1']) {
    const get = async (image: string, digest: string) =>
      (await bed.ask('w2', server, PEER_PATHS.content, { image, digest, offset: 0 })).status;
    t.equal(await get(OWN, own.digest), 200);
    t.equal(await get(BUILT, v1.digest), 403);
    t.equal(await get(OWN, digestOf(base)), 404, 'a layer of another image');
    for (const image of ['web:latest', `../info?@${own.digest}`])
      t.equal(await get(image, own.digest), 400, image);
    for (const path of [PEER_PATHS.copy, ...Object.values(UPLOAD_PATHS)])
      t.equal((await bed.ask('w2', server, path, { image: BUILT })).status, 403, path);
  }
  t.equal((await bed.ask('w2', 'm1', PEER_PATHS.sources, { image: BUILT, near: [] })).status, 403);
  bed.state.assign('w2', BUILT);
  for (const id of ['m1', 'm2']) bed.stop(id);
  const body = { image: BUILT, digest: v1.digest, offset: 0 };
  t.equal((await bed.ask('w2', 'w1', PEER_PATHS.content, body)).status, 503, 'without a manager');
});

const FAULTS: Record<string, Parameters<Bed['replace']>[2]> = {
  'sends other bytes': (response, layer) => response.end(randomBytes(layer.length)),
  'sends too much': (response, layer) => response.end(Buffer.concat([layer, layer])),
  'sends nothing': (response) => response.end(),
  'names no size': (response) => response.setHeader('shoal-blob-bytes', 'x').end(),
  'names a huge size': (response) => response.setHeader('shoal-blob-bytes', 2 ** 50).end('x'),
  'dies after some wrong bytes': (response) =>
    response.write(randomBytes(1000), () => response.destroy()),
  refuses: (response) => response.writeHead(500).end('<html>'),
  hangs: (response) => response.flushHeaders(),
};

for (const [what, fault] of Object.entries(FAULTS))
  t.test(`the next node is asked if a peer ${what}`, async (t) => {
    const bed = await Bed.open(
      t,
      { m1: {}, w1: A, w2: A, w3: A },
      what === 'hangs' ? 2000 : 30_000,
    );
    bed.give('w1', BUILT, v1);
    bed.give('w2', BUILT, v1);
    let calls = 0;
    await bed.replace('w1', v1, (...call) => ++calls && fault(...call));
    await bed.obtain('w3', BUILT);
    t.ok(calls > 0, 'it was asked first');
    t.strictSame(tagsOf(bed, 'w3'), { [BUILT]: v1.digest });
  });

t.test('a lie is named if no other node has the image', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: A, w2: A });
  await bed.replace('w1', v1, (response, layer) => response.end(randomBytes(layer.length)));
  await t.rejects(bed.obtain('w2', BUILT), /\(w1: the content of sha256:\w+ does not match/);
  t.strictSame(tagsOf(bed, 'w2'), {});
  t.strictSame(readdirSync(bed.node('w2').folder), [digestHex(v1.digest)]);
});

t.test('a transfer resumes at another node, which compresses across sites', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: A, w2: A });
  const layer = Buffer.from(randomBytes(BYTES).toString('hex'));
  const image = createImage([layer]);
  const name = formatBuiltImage('web', image.digest);
  bed.give('m1', name, image);
  const partial = `${pathOf(bed, 'w2', layer)}.part`;
  await bed.replace('w1', image, async (response) => {
    response.write(layer.subarray(0, BYTES));
    await until(
      'half has arrived',
      30_000,
      () => existsSync(partial) && statSync(partial).size === BYTES,
    );
    bed.stop('w1');
    response.destroy();
  });
  await bed.obtain('w2', name);
  t.equal(tagsOf(bed, 'w2')[name], image.digest);
  t.ok(bed.sentBytes('m1', 'w2') < 0.7 * BYTES, `${bed.sentBytes('m1', 'w2')} bytes`);
});

t.test('sender and receiver obey their limits, and the task sees the progress', async (t) => {
  const limit = { ...A, bytesPerSecond: 2 * BYTES };
  for (const nodes of [
    { w1: limit, w2: A },
    { w1: A, w2: limit },
  ]) {
    const bed = await Bed.open(t, { m1: {}, ...nodes });
    bed.give('w1', BUILT, v1);
    const seen: string[] = [];
    const startedMs = performance.now();
    await bed.obtain('w2', BUILT, { onProgress: (text) => seen.push(text) });
    t.ok(performance.now() - startedMs > 400);
    t.match(seen.join('\n'), /^fetching the image from w1: layer 1 of 2, 0\.\d of 0\.3 MB$/m);
  }
});

t.test('a transfer ends with its last task', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: A, w2: A });
  const responses: Promise<unknown>[] = [];
  await bed.replace('w1', v1, (response) => responses.push(once(response, 'close')));
  const tasks = [new AbortController(), new AbortController()];
  const ends = tasks.map(({ signal }) => t.rejects(bed.obtain('w2', BUILT, { signal })));
  await until('the layer is requested', 30_000, () => responses.length > 0);
  for (const task of tasks) task.abort();
  await Promise.all([...ends, ...responses]);
  t.equal(responses.length, 1);
});

t.test('a node sends four blobs at a time, and a lost receiver frees its place', async (t) => {
  const bed = await Bed.open(t, { m1: { bytesPerSecond: 4096 }, w1: {} });
  bed.give('m1', BUILT, v1);
  bed.state.assign('w1', BUILT);
  const open = (digest: string) =>
    bed.send('w1', 'm1', PEER_PATHS.content, { image: BUILT, digest, offset: 0 });
  const statusOf = async (sent: ClientRequest) => (await once(sent, 'response'))[0].statusCode;
  const slow = [1, 2, 3, 4].map(() => open(digestOf(base)));
  t.strictSame(await Promise.all(slow.map(statusOf)), [200, 200, 200, 200]);
  t.equal(await statusOf(open(v1.digest)), 202);
  for (const sent of slow) sent.destroy();
  // These receivers are gone before their answers begin.
  for (const sent of slow.map(() => open(digestOf(base)))) sent.on('finish', () => sent.destroy());
  await until('all places are free', 30_000, async () => {
    const next = slow.map(() => open(digestOf(base)));
    const statuses = await Promise.all(next.map(statusOf));
    for (const sent of next) sent.destroy();
    return statuses.every((status) => status === 200);
  });
});

t.test('what cannot work says why', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: {}, w2: {} });
  await t.rejects(bed.obtain('w2', BUILT), {
    message:
      "no node can supply the built image: run 'shoal stack deploy' again where its source is",
  });
  const arm = await bed.upload('m1', createImage([base], 'arm64'));
  await t.rejects(
    bed.obtain('w2', arm.image),
    /is for linux\/arm64, but this node is linux\/amd64/,
  );
  t.ok(bed.sentBytes('m1', 'w2') + bed.sentBytes('w1', 'w2') < BYTES, 'no layer was sent');
  bed.give('m1', PULLED, createImage([base], 'arm64'));
  await t.rejects(bed.obtain('w2', PULLED), /no other node can supply the image: make/);
  await bed.upload('m1', v1);
  bed.node('w2').disk.freeBytes = 1_100_000;
  await t.rejects(bed.obtain('w2', BUILT), /^the disk of .* is too full for the image: free 1 MB/);
  t.match(await bed.post('w1', `${UPLOAD_PATHS.commit}?image=${BUILT}`), { message: /manager/ });
});

t.test('a deployer has shown a built image when it has named all its layers', async (t) => {
  const bed = await Bed.open(t, { m1: {} });
  const { exchange } = bed.node('m1');
  await bed.upload('m1', v1);
  const of = (stack: string) => ({ role: 'deployer', stacks: [stack] }) as unknown as Caller;
  const show = (stack: string, digests: readonly string[]) =>
    exchange.missing({ caller: of(stack), body: async () => ({ digests }) } as Call);
  await show('blog', [v1.digest]);
  await show('shop', [v1.digest, ...v1.layers.map((layer) => digestOf(layer))]);
  t.equal(await exchange.hasShown(of('blog'), BUILT), false, 'every viewer knows the name');
  t.equal(await exchange.hasShown(of('shop'), BUILT), true);
});

t.test('an upload resumes, is verified, and succeeds only with a second copy', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: { isMetered: true }, w2: { hasEngine: false } });
  const digest = digestOf(base);
  const send = (more: string, body: Buffer) =>
    bed.post('m1', `${UPLOAD_PATHS.blob}?digest=${digest}&bytes=${BYTES}${more}`, body);
  t.match(await send('', randomBytes(BYTES)), { error: /does not match/ });
  t.match(await send('&encoding=gzip', base), { error: /header/ });
  t.match(await send('', base.subarray(0, 1000)), { error: /ended early/ });
  t.strictSame(await bed.findMissing('m1', [digest]), [{ digest, offset: 1000 }]);
  t.match(await send('&offset=2000', base.subarray(2000)), { error: /only 1000 bytes/ });
  t.strictSame(await send('&offset=900&encoding=gzip', gzipSync(base.subarray(900))), {
    result: {},
  });
  t.strictSame(await bed.findMissing('m1', [digest]), []);
  t.match(await bed.post('m1', `${UPLOAD_PATHS.commit}?image=${BUILT}`), { error: /missing/ });
  t.match(await bed.upload('m1', v1), { result: { nodes: ['m1', 'w2'] } });
  bed.stop('w2');
  t.match(await bed.upload('m1', v2), {
    error: /^the image could not be replicated to a second node.*w2 failed/,
  });
});

t.test('an upload survives a lost connection to its only replica holder', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: {} });
  bed.node('w1').failures = 2;
  t.strictSame((await bed.upload('m1', v1)).result, { nodes: ['m1', 'w1'] });
  bed.node('w1').failures = 3;
  t.match(await bed.upload('m1', v2), { error: /w1 failed: connection lost/ });
});

t.test(
  'replica holders repair lost and damaged copies, and report those that they cannot',
  async (t) => {
    const bed = await Bed.open(t, { m1: {}, w1: {}, w2: {} });
    const { replicator } = bed.node('m1').exchange;
    await bed.upload('m1', v1);
    bed.state.service = { image: BUILT };
    let nowMs = Date.now();
    const tick = () => {
      nowMs += 600_000;
      return replicator.tick(nowMs);
    };
    for (const id of ['m1', 'w1']) {
      rmSync(bed.node(id).folder, { recursive: true });
      await tick();
      t.ok(existsSync(pathOf(bed, id, base)), id);
    }
    writeFileSync(pathOf(bed, 'm1', base), randomBytes(BYTES));
    await bed.obtain('m1', BUILT);
    t.strictSame(replicator.problems, []);
    bed.stop('w1');
    await tick();
    t.match(replicator.problems, [
      {
        text: /^the image of service web could not be replicated to all nodes that store it for failover \(w1 failed/,
      },
    ]);
  },
);

t.test('old images go, but not those of a service or its rollback', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: {}, w2: {} });
  const v3 = createImage([randomBytes(100)]);
  const old = (await bed.upload('m1', v3)).image;
  for (const image of [v1, v2]) await bed.upload('m1', image);
  for (const image of [old, BUILT2]) await bed.obtain('w2', image);
  bed.node('w2').engine.tags.set('mine:1', v3);
  bed.state.all.tasks.shift();
  bed.state.service = { image: BUILT2, previous: BUILT };
  const sweep = async (hours: number) => {
    for (const id of ['m1', 'w1', 'w2'])
      await bed.node(id).exchange.replicator.tick(Date.now() + hours * HOUR_MS);
    return ['m1', 'w1', 'w2'].map((id) => readdirSync(bed.node(id).folder).length);
  };
  t.strictSame(await sweep(0.5), [7, 7, 5]);
  bed.state.staleMs = 1000;
  t.strictSame(await sweep(1.2), [7, 7, 5], 'nothing is deleted without a quorum');
  bed.state.staleMs = undefined;
  t.strictSame(await sweep(2), [5, 5, 0]);
  t.strictSame(Object.keys(tagsOf(bed, 'w2')), [BUILT2, 'mine:1']);
  await bed.obtain('w2', BUILT);
  t.equal(tagsOf(bed, 'w2')[BUILT], v1.digest);
});
