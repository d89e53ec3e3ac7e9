import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { nameStaged } from '../../../src/features/backup/restore/core/staging.ts';
import { addSavedPaths } from '../../../src/features/backup/restore/node/saved-paths.ts';
import { Workspace } from '../../../src/features/backup/restore/node/workspace.ts';
import { openHostStore } from '../../../src/features/volumes/storage/stores.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';

function write(root: string, text: string, ...paths: string[]) {
  for (const path of paths) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
}

const readTree = (root: string) =>
  readdirSync(root, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .map((path) => `${path.slice(root.length + 1)}=${readFileSync(path)}`)
    .sort();

t.test('saved paths are installed together with the loaded database', async (t) => {
  const store = openHostStore(makeTempDir('shoal-paths-'));
  const sources = [
    { name: 'old-name', source: 'data', paths: ['git', 'app/avatars', 'new/a', 'new/b'] },
    { name: 'media', source: 'media', paths: ['up'] },
  ];
  const job = {
    item: 'db.1',
    attempt: '00000000',
    isDrill: false,
    isDump: true,
    bytes: 1,
    runtime: 'host',
    sources,
  } as const;
  write(await store.create('data', {}), 'live', 'git/2');
  const workspace = new Workspace(store, job);
  await workspace.stage(async (download) => {
    write(download, 'saved', 'dump', 'media/up/1');
    write(join(download, 'old-name'), 'saved', 'git/1', 'app/avatars/1', 'new/a', 'new/b');
  }, new AbortController().signal);
  const staged = await store.create(nameStaged(job, 'data'), {});
  await store.create(nameStaged(job, 'media'), {});
  t.strictSame(readdirSync(staged), [], 'the loader starts on an empty volume');
  await t.rejects(workspace.settle([]), /wrote nothing/, 'saved paths are no proof of a load');
  write(staged, 'loaded', 'app/db', 'app/avatars/default', 'git/default');
  t.strictSame(await workspace.settle([]), []);
  await workspace.install();
  t.strictSame(readTree(await store.create('data', {})), [
    'app/avatars/1=saved',
    'app/db=loaded',
    'git/1=saved',
    'new/a=saved',
    'new/b=saved',
  ]);
  t.strictSame(readTree(await store.create('media', {})), ['up/1=saved']);
});

t.test('no link is followed, in the backup or in the loaded files', async (t) => {
  const root = makeTempDir('shoal-paths-');
  const [from, to, outside] = [join(root, 'from'), join(root, 'to'), join(root, 'outside')];
  write(outside, 'outside', 'x');
  write(from, 'saved', 'a/x', 'b/x');
  write(to, 'loaded', 'c/y');
  for (const path of [join(to, 'a'), join(to, 'b'), join(from, 'c')]) symlinkSync(outside, path);
  await addSavedPaths(from, to, ['a/x', 'b']);
  await t.rejects(addSavedPaths(from, to, ['c/x']), /the backup lacks x/);
  t.strictSame(readTree(to), ['a/x=saved', 'b/x=saved', 'c/y=loaded']);
  t.strictSame(readTree(outside), ['x=outside']);
});
