import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { PassThrough } from 'node:stream';
import t, { type Test } from 'tap';
import { BlobStore, UNUSED_MS } from '../../../../src/features/images/node/blob-store.ts';

const hash = (text: string) => `sha256:${createHash('sha256').update(text).digest('hex')}`;
const LAYER = 'layer';
const CONFIG = JSON.stringify({
  os: 'linux',
  architecture: 'amd64',
  rootfs: { type: 'layers', diff_ids: [hash(LAYER)] },
});

function storeWithImage(t: Test, keptConfigs = async (): Promise<string[]> => []) {
  const measure = async (path: string) => ({
    path,
    totalBytes: 4_096_000,
    freeBytes: 4_096_000,
    totalInodes: 0,
    freeInodes: 0,
  });
  const store = new BlobStore({ folder: t.testdir(), keptConfigs, measure });
  for (const text of [CONFIG, LAYER]) writeFileSync(store.pathOf(hash(text)), text);
  return {
    store,
    sweepLater: () => store.sweep(Date.now() + 2 * UNUSED_MS),
    hasImage: () => store.hasImage(hash(CONFIG)),
  };
}

t.test('a damaged configuration is deleted, so that it is fetched again', async (t) => {
  const { store, hasImage } = storeWithImage(t);
  t.equal(await hasImage(), true);
  writeFileSync(store.pathOf(hash(CONFIG)), CONFIG.replace('amd64', 'arm64'));
  t.equal(await hasImage(), false);
  t.strictSame(await store.findMissing([CONFIG, LAYER].map(hash)), [hash(CONFIG)]);
});

t.test('a sweep deletes nothing during a transfer', async (t) => {
  const { store, sweepLater, hasImage } = storeWithImage(t);
  const chunks = new PassThrough();
  const transfer = store.receive(hash('next'), async () => ({ bytes: 4, offset: 0, chunks }));
  await sweepLater();
  chunks.end('next');
  await transfer;
  t.equal(await hasImage(), true);
  await sweepLater();
  t.equal(await hasImage(), false, 'afterwards the unused image is deleted');
});

t.test('a sweep deletes nothing while the images to keep are unknown', async (t) => {
  const { sweepLater, hasImage } = storeWithImage(t, () => Promise.reject(new Error('no quorum')));
  await t.rejects(sweepLater(), /no quorum/);
  t.equal(await hasImage(), true);
});

t.test('an unused image is also deleted after the clock went back', async (t) => {
  const { store, hasImage } = storeWithImage(t);
  await store.sweep(Date.now() - UNUSED_MS / 2);
  t.equal(await hasImage(), true);
  await store.sweep(Date.now() - 365 * 86_400_000);
  t.equal(await hasImage(), false);
});
