import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, statSync, utimesSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import t, { type Test } from 'tap';
import { DownloadMarks } from '../../../../src/features/images/node/download-marks.ts';
import { digestHex, formatBuiltImage, localTagOf } from '../../../../src/model/images.ts';
import { writeReason } from '../../../../src/model/task-reasons.ts';
import {
  DownloadInterrupted,
  EngineError,
  TransientPullError,
} from '../../../../src/runtime/index.ts';
import { until } from '../../../support/until.ts';
import { Bed } from './bed.ts';
import { createImage, digestOf } from './fake-engine.ts';
import { indexOf, listen, manifestOf } from './registries.ts';

const BYTES = 300_000;
const HOUR_MS = 3_600_000;
const INTERRUPTED = writeReason('imageInterrupted');
const [base, top] = [randomBytes(1000), randomBytes(BYTES)];
const image = createImage([base, top]);
const packed = gzipSync(top);
const manifest = manifestOf({ ...image, layers: [gzipSync(base), packed] });
const variant = manifestOf(createImage([randomBytes(10)]));
const index = indexOf(['amd64', variant], ['amd64', manifest]);

const isInterrupted = (work: Promise<void>) =>
  work.catch((error) => error instanceof TransientPullError);

/** The registry redirects to its storage, which closes each connection after `cutBytes` of the top layer. */
async function openRegistry(t: Test) {
  const bed = await Bed.open(t, { m1: {} });
  const node = bed.node('m1');
  node.engine.tags.set('base', createImage([base]));
  const registry = { cutBytes: Infinity, hasRanges: true, layer: packed, offsets: [] as number[] };
  const serve: RequestListener = ({ url = '', headers }, response) => {
    const small = [index, variant, manifest, image.config].find((one) =>
      url.endsWith(digestOf(one)),
    );
    if (small || url.endsWith('/manifests/1')) return response.end(small ?? index);
    if (url.endsWith(digestOf(packed)))
      return response.writeHead(307, { location: '/storage' }).end();
    if (!url.endsWith('/storage')) return response.writeHead(404).end();
    const offset = registry.hasRanges ? Number(/\d+/.exec(headers.range ?? '0')?.[0]) : 0;
    registry.offsets.push(offset);
    const range = `bytes ${offset}-${packed.length - 1}/${packed.length}`;
    response.writeHead(offset > 0 ? 206 : 200, { 'content-range': range });
    return response.end(registry.layer.subarray(offset, offset + registry.cutBytes));
  };
  const host = await listen(t, serve);
  const seen = { takeovers: 0, count: {} };
  const resume = (name = `${host}/app:1`, layer: Buffer = packed, digest?: string) =>
    node.exchange.downloader.resume({
      digest,
      image: name,
      auth: undefined,
      signal: new AbortController().signal,
      layerIds: () => [digestHex(digestOf(layer)).slice(0, 12)],
      onTakeover: () => seen.takeovers++,
      onBytes: (count) => Object.assign(seen, { count }),
    });
  return { node, registry, host, seen, resume };
}

t.test("a registry's layer continues at its offset, and the engine's are skipped", async (t) => {
  const { node, registry, host, seen, resume } = await openRegistry(t);
  registry.cutBytes = 120_000;
  for (const haveBytes of [120_000, 240_000]) {
    t.ok(await isInterrupted(resume()));
    t.strictSame(seen.count, { haveBytes, totalBytes: packed.length });
  }
  await resume();
  t.strictSame(registry.offsets, [0, 120_000, 240_000]);
  for (const name of [`${host}/app:1`, localTagOf(`app@${digestOf(index)}`) ?? ''])
    t.equal(node.engine.tags.get(name)?.digest, image.digest, name);
  t.strictSame(
    readdirSync(node.folder).sort(),
    [image.digest, digestOf(top)].map(digestHex).sort(),
    'the compressed layer is deleted',
  );
});

t.test('a registry without ranges sends the layer from its start', async (t) => {
  const { node, registry, host, resume } = await openRegistry(t);
  const pinned = `${host}/app:1@${digestOf(index)}`;
  Object.assign(registry, { cutBytes: 1000, hasRanges: false });
  t.ok(await isInterrupted(resume(pinned)));
  registry.cutBytes = Infinity;
  await resume(pinned);
  t.strictSame([...node.engine.tags.keys()], ['base', localTagOf(pinned)]);
});

t.test('a wrong layer is fetched once more, and never reaches the engine', async (t) => {
  const { node, registry, resume } = await openRegistry(t);
  registry.layer = randomBytes(packed.length);
  t.ok(await isInterrupted(resume()));
  const error = await resume().catch((error) => error);
  t.ok(error instanceof EngineError && !(error instanceof TransientPullError));
  t.equal(node.engine.tags.size, 1);
});

t.test('the engine keeps a pull that the agent cannot repeat exactly', async (t) => {
  const other = await openRegistry(t);
  await t.rejects(other.resume(undefined, randomBytes(1)), { message: /other layers/ });
  await t.rejects(other.resume(undefined, packed, digestOf('old')), { message: /has moved/ });
  const { node, host, seen, resume } = await openRegistry(t);
  const IndexConfigs = { [host]: { Secure: false, Mirrors: ['mirror.test'] } };
  node.engine.info = { RegistryConfig: { IndexConfigs } };
  await t.rejects(resume(), { message: /own mirror/ });
  t.equal(other.seen.takeovers + seen.takeovers, 0);
});

t.test("a download uses the engine's proxy", async (t) => {
  const { node, registry, host, resume } = await openRegistry(t);
  const IndexConfigs = { 'registry.test': { Secure: false } };
  node.engine.info = { HttpProxy: host, HttpsProxy: host, RegistryConfig: { IndexConfigs } };
  await resume('registry.test/app:1');
  t.strictSame(registry.offsets, [0]);
});

t.test('a transfer from a node outlasts an outage, also in a later job', async (t) => {
  const bed = await Bed.open(t, { m1: { site: 'a', bytesPerSecond: BYTES }, w1: { site: 'a' } });
  const [manager, worker] = [bed.node('m1'), bed.node('w1')];
  const [built, other] = [image.digest, digestOf('other')].map((one) =>
    formatBuiltImage('web', one),
  ) as [string, string];
  Object.assign(worker.times, { pauseMs: 0.1 });
  bed.give('m1', built, image);
  const partial = join(worker.folder, `${digestHex(digestOf(top))}.part`);
  const task = new AbortController();
  const first = t.rejects(bed.obtain('w1', built, { signal: task.signal }));
  await until(() => existsSync(partial) && statSync(partial).size > 0);
  task.abort();
  await first;

  manager.failures = Infinity;
  await t.rejects(bed.obtain('w1', other), { message: /no node can supply/ }, 'without progress');
  manager.failures = 1e6;
  const messages = new Set<string>();
  const second = bed.obtain('w1', built, { onProgress: (text) => messages.add(text) });
  await until(() => manager.failures < 1e6 - 50 && messages.has(INTERRUPTED));
  manager.failures = 0;
  await second;
  t.equal(worker.engine.tags.get(built)?.digest, image.digest);
  t.notOk(new DownloadMarks(worker.folder).isUnfinished(built));
});

t.test('a site waits for the node whose pull is interrupted', async (t) => {
  const bed = await Bed.open(t, { m1: {}, w1: { site: 'a' }, w2: { site: 'a' } });
  const pinned = `registry.test/app@${digestOf(manifest)}`;
  bed.state.assign('w2', pinned);
  let attempts = 0;
  let failure: Error = new DownloadInterrupted('reset', 0);
  const messages = new Set<string>();
  const pull = async () => {
    attempts += 1;
    await delay(5);
    throw failure;
  };
  const onProgress = (text: string) => messages.add(text);
  const first = bed.obtain('w1', pinned, { pull, onProgress }).catch((error) => error);
  await until(() => attempts > 1);
  messages.clear();
  let hasPulled = false;
  const second = bed.obtain('w2', pinned, {
    pull: async () => {
      hasPulled = true;
    },
  });
  const marks = new DownloadMarks(bed.node('w2').folder);
  await until('the waiting node shares the mark', 30_000, () => marks.isUnfinished(pinned));
  const before = attempts;
  await until(() => attempts > before + 20);
  t.notOk(hasPulled);
  t.strictSame([...messages], [INTERRUPTED]);
  failure = new EngineError(0, 'denied');
  t.match(await first, { message: /^denied; no other node/ });
  await second;
  t.ok(hasPulled);
  t.notOk(marks.isUnfinished(pinned));
});

t.test('the blobs of a waiting download stay, and those of an abandoned one expire', async (t) => {
  const { node, registry, resume } = await openRegistry(t);
  registry.cutBytes = 1000;
  await t.rejects(resume());
  const marks = new DownloadMarks(node.folder);
  await marks.setUnfinished('app', true);
  const names = readdirSync(node.folder);
  const isMark = (name: string) => name.includes('download');
  for (const name of names) if (!isMark(name)) utimesSync(join(node.folder, name), 0, 0);
  await node.exchange.replicator.tick(Date.now());
  t.strictSame(readdirSync(node.folder), names);
  await node.exchange.replicator.tick(Date.now() + 25 * HOUR_MS);
  t.strictSame(readdirSync(node.folder), []);
});
