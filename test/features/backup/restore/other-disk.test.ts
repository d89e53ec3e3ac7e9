import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { Workspace } from '../../../../src/features/backup/restore/node/workspace.ts';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { run } from '../../../support/run.ts';
import { createFileKinds, describeTree, FILE_TOOLS } from '../support/file-kinds.ts';
import { options, setUp } from '../support/repository.ts';

const needs = { ...options(), skip: skipUnless('root', 'restic', ...FILE_TOOLS) };

t.test("a bind mount that is larger than the volumes' disk is restored", needs, async (t) => {
  const { source, save, repository, stop } = setUp(t);
  const [small, large] = [makeTempDir('shoal-small-'), makeTempDir('shoal-large-')];
  run('mount', '-t', 'tmpfs', '-o', 'size=96k', 'tmpfs', small);
  t.teardown(() => void run('umount', '-l', small));
  mkdirSync(join(small, 'volumes'));
  run('sh', '-ec', 'cd "$0"; mkdir -m 751 _photos _empty config; echo saved >config/file', source);
  createFileKinds(join(source, '_photos'));
  const expected = describeTree(join(source, '_photos'));
  await save('sample');
  rmSync(source, { recursive: true });
  const workspace = new Workspace(openHostStore(small), {
    item: 'db.1',
    attempt: '00000000',
    isDrill: false,
    isDump: false,
    bytes: 2 ** 24,
    runtime: 'host',
    sources: [
      { name: 'config', source: 'config' },
      ...['photos', 'empty'].map((name) => ({ name: `_${name}`, source: join(large, name) })),
    ],
  });
  const [backup] = await repository.list();
  if (backup === undefined) throw new Error('the backup is not listed');
  await workspace.stage(async (path, _, names) => {
    t.strictSame(await repository.extract(backup, path, names), []);
  }, stop.signal);
  await workspace.install();
  t.strictSame(readdirSync(large), ['empty', 'photos']);
  t.strictSame(describeTree(join(large, 'photos')), expected);
  t.equal(readFileSync(join(small, 'volumes/config/_data/file'), 'utf8'), 'saved\n');
});
