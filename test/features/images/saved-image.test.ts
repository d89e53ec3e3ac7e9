import { execFileSync } from 'node:child_process';
import { createReadStream, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { packImage, unpackSavedImage } from '../../../src/features/images/io/saved-image.ts';
import { isImageReference } from '../../../src/model/image-reference.ts';
import {
  formatBuiltImage,
  isLocalTag,
  localTagOf,
  parseBuiltImage,
} from '../../../src/model/images.ts';
import { temporaryFolder } from '../../api/harness.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createImage, digestOf, saveImage } from './node/fake-engine.ts';

const root = temporaryFolder(t);
const layers = [Buffer.alloc(1024), Buffer.from('x'.repeat(700)), Buffer.alloc(1024)];
const image = createImage(layers);

function unpack(archive: Buffer, chunkBytes = 300) {
  async function* chunks() {
    for (let at = 0; at < archive.length; at += chunkBytes)
      yield archive.subarray(at, at + chunkBytes);
  }
  return unpackSavedImage(chunks(), mkdtempSync(join(root, 'blobs-')));
}

t.test('any name gives a valid reference that pins the configuration', async (t) => {
  for (const name of ['shop_web', 'Shop--Web.', '_', '', 'a__b', 'ü/x:1', `${'a'.repeat(127)}-b`]) {
    const built = formatBuiltImage(name, image.digest);
    t.ok(isImageReference(built), built);
    t.equal(parseBuiltImage(built), image.digest);
  }
  const copy = localTagOf(`registry.test:5000/team/app:1@${image.digest}`) ?? '';
  t.match(copy, /^copy\.shoal\.invalid\/app:[0-9a-f]{64}$/);
  t.ok(isLocalTag(copy));
  for (const name of ['app', 'app:1', 'shoal.invalid/app:1', 'app@sha256:12', copy])
    t.equal(localTagOf(name), undefined, name);
});

t.test('plain and compressed archives give the same blobs, which GNU tar gets back', async (t) => {
  for (const isCompressed of [false, true]) {
    const saved = await unpack(saveImage(image, isCompressed));
    t.match(saved, {
      configDigest: image.digest,
      platform: 'linux/amd64',
      layers: layers.map(digestOf),
    });
    for (const [digest, { path }] of saved.blobs) t.equal(digestOf(readFileSync(path)), digest);
    const paths = new Map([...saved.blobs].map(([digest, { path }]) => [digest, path]));
    const folder = mkdtempSync(join(root, 'tar-'));
    const packed = packImage(saved, 'a:1', paths, (one) => createReadStream(paths.get(one) ?? ''));
    execFileSync('tar', ['-xC', folder], { input: await buffer(packed) });
    t.match(JSON.parse(readFileSync(join(folder, 'manifest.json'), 'utf8')), [
      { RepoTags: ['a:1'] },
    ]);
    writeFileSync(join(folder, 'n'.repeat(200)), 'long name');
    for (const format of ['posix', 'gnu']) {
      const again = execFileSync('tar', [
        `--format=${format}`,
        '-cC',
        folder,
        ...readdirSync(folder),
      ]);
      t.equal((await unpack(again, 65_536)).configDigest, image.digest, format);
    }
  }
});

t.test(
  'zstd is read in all its forms, and damage ends',
  { skip: skipUnless('zstd') },
  async (t) => {
    const zstd = (input: Buffer, ...flags: string[]) =>
      execFileSync('zstd', ['-c', ...flags], { input });
    const text = Buffer.from(Array.from({ length: 50_000 }, (_, at) => at * at).join());
    const zeros = Buffer.alloc(3 << 20);
    const layer = Buffer.concat([text, zeros]);
    const read = (...frames: Buffer[]) =>
      unpack(saveImage({ ...createImage([layer]), layers: [Buffer.concat(frames)] }), 5000);
    const skippable = Buffer.from('532a4d1800000000'.repeat(5000), 'hex');
    const whole = zstd(layer);
    for (const frames of [
      [whole],
      [zstd(layer, '--long=27', '--no-check')],
      [skippable, zstd(text), zstd(Buffer.alloc(0)), zstd(zeros), skippable],
    ])
      t.equal((await read(...frames)).blobs.get(digestOf(layer))?.bytes, layer.length);
    for (const at of [4, 9, 1000, whole.length - 4]) {
      await t.rejects(read(whole.subarray(0, at)), `cut at ${at}`);
      await t.rejects(read(Buffer.from(whole).fill(0xff, at, at + 4)), `changed at ${at}`);
    }
  },
);

t.test('a damaged archive is refused, or gives only blobs that match their digests', async (t) => {
  const whole = saveImage(image, true);
  let refused = 0;
  for (let seed = 1; seed <= fuzzRuns(60); seed++) {
    const prng = new Prng(seed);
    const archive = Buffer.from(
      whole.subarray(0, seed % 4 ? undefined : prng.nextBelow(whole.length)),
    );
    for (let flips = 0; flips < 3 && archive.length > 0; flips++)
      archive[prng.nextBelow(archive.length)] = prng.nextBelow(256);
    const saved = await unpack(archive, 4096).catch((error) => {
      if (error instanceof TypeError || error instanceof RangeError) throw error;
      refused += 1;
    });
    for (const [digest, { path }] of saved?.blobs ?? [])
      if (digestOf(readFileSync(path)) !== digest) t.fail(`seed ${seed}`);
  }
  t.ok(refused > 20, `${refused} are refused`);
});
