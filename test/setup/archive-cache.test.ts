import { chmodSync, chownSync, readdirSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import t, { type Test } from 'tap';
import { packTar } from '../../src/base/io/tar.ts';
import { compressCached } from '../../src/setup/archive-cache.ts';
import { scratch } from '../cli/shoal.ts';
import { skipUnless } from '../support/prerequisites.ts';

const FILE = { name: 'shoal/a', mode: 0o644, content: Buffer.from('one') };
const NOBODY = 65534;

function makeCache(t: Test) {
  const folder = scratch(t);
  process.env['XDG_CACHE_HOME'] = folder;
  const path = join(folder, 'shoal/x64/package');
  const inode = () => statSync(path, { throwIfNoEntry: false })?.ino;
  const pack = async (file = FILE) => {
    const before = inode();
    const { bytes } = await compressCached([file], 'x64');
    t.ok(gunzipSync(bytes).equals(await packTar([file])), 'the archive has the file');
    return inode() === before ? 'reused' : 'compressed';
  };
  return { folder, path, pack };
}

t.test('an archive is reused until a name, mode or content changes', async (t) => {
  const { path, pack } = makeCache(t);
  for (const change of [{ name: 'shoal/b' }, { mode: 0o755 }, { content: Buffer.from('two') }]) {
    t.strictSame([await pack(), await pack()], ['compressed', 'reused']);
    t.equal(await pack({ ...FILE, ...change }), 'compressed');
  }
  t.strictSame(readdirSync(dirname(path)), ['package']);
});

t.test('a damaged archive is replaced', async (t) => {
  const { path, pack } = makeCache(t);
  await pack();
  for (const length of [statSync(path).size - 1, 0]) {
    truncateSync(path, length);
    t.equal(await pack(), 'compressed');
  }
});

t.test("another user's archive is replaced", { skip: skipUnless('root') }, async (t) => {
  const { path, pack } = makeCache(t);
  await pack();
  chownSync(path, NOBODY, NOBODY);
  t.equal(await pack(), 'compressed');
  chmodSync(path, 0o660);
  t.equal(await pack(), 'compressed');
});

t.test('packing works if the cache cannot be written', async (t) => {
  writeFileSync(join(makeCache(t).folder, 'shoal'), '');
  t.ok(gunzipSync((await compressCached([FILE], 'x64')).bytes).equals(await packTar([FILE])));
});
