import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import { parseSnapshots, type Snapshot } from '../../src/features/backup/core/catalog.ts';
import { labFolder, scratch, shoalArgv, TestLab } from '../e2e/support/lab.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

const skip = skipUnless('lab', 'tar', 'restic', 'caddy');
const PASSWORD = 'correct horse';

/** Restores the state from the restic repository of the swarm in `data-RELEASE.tar.gz`. */
async function rebuildSwarm(t: Test, release: string) {
  const archive = fileURLToPath(new URL(`backup-${release}.tar.gz`, import.meta.url));
  const repository = scratch(t);
  execFileSync('tar', ['-xzf', archive, '-C', repository]);
  const lab = new TestLab(labFolder(t));
  await lab.lab.raise({ nodes: 1 });
  await lab.lab.startAgent('node1');

  // These are the requests of `shoal node add --restore`, which itself needs an SSH host.
  const rebuild = async (request: object) =>
    t.match(await lab.call('node1', 'POST', '/shoal/v1/backup/rebuild', request), {
      result: Object,
      error: undefined,
    });
  const access = { repository, password: PASSWORD, image: 'host' };
  await rebuild({ step: 'state', access, advertiseAddress: lab.address('node1') });
  const [node] = (await lab.call('node1', 'GET', '/nodes')) as [{ ID: string }];
  await rebuild({ step: 'activate', labels: { [node.ID]: { zone: 'a' } } });
  await until(
    'the node is ready',
    20_000,
    async () => (await lab.nodeStates()).get('node1') === 'ready',
  );
  const read = (volume: string, file: string) =>
    readFileSync(
      join(lab.lab.node('node1').dataDir, 'host/volumes', volume, '_data', file),
      'utf8',
    );
  /** The release did not save the volume of `web`, which therefore waits for its lost node. */
  const startEmpty = async () => {
    await lab.on('node1', ...shoalArgv, 'volume', 'release', '--force', 'web.1');
    return until('it writes', 20_000, () =>
      Promise.try(() => read('data', 'secret') || undefined).catch(() => undefined),
    );
  };
  return { lab, repository, read, startEmpty };
}

// It has the state, a dump with files, and a copy of a volume.
t.test('a backup of 0.7 rebuilds its swarm', { skip, timeout: 900_000 }, async (t) => {
  const { lab, repository, read, startEmpty } = await rebuildSwarm(t, '0.7');
  for (const service of ['shop_db', 'wiki_app'])
    await lab.on('node1', ...shoalArgv, 'backup', 'restore', service);

  t.equal(await startEmpty(), 'hunter2', 'a task runs with the restored secret');
  t.equal(read('shop_rows', 'loaded'), 'rows\n', 'the dump is loaded');
  t.equal(read('shop_uploads', 'photo'), 'photo\n', 'the files beside the dump are restored');
  t.equal(read('wiki_pages', 'page'), 'home\n', 'the copied volume is restored');

  // The service dumps this file, but loads a dump into another.
  const shoal = (...args: string[]) => lab.on('node1', ...shoalArgv, ...args);
  await shoal('swarm', 'update', '--label-rm', 'shoal.rebuilt');
  const backUp = async (rows: string) => {
    await shoal('service', 'exec', 'shop_db', 'sh', '-c', `echo ${rows} >/data/rows`);
    return /^shop_db\.1: saved as (\w+)/m.exec(await shoal('backup', 'run'))?.[1];
  };
  const restic = (...args: string[]) =>
    execFileSync('restic', ['--repo', repository, '--no-cache', ...args], {
      env: { ...process.env, RESTIC_PASSWORD: PASSWORD },
      encoding: 'utf8',
    });
  const listSnapshots = () =>
    (parseSnapshots(restic('snapshots', '--json')) ?? []).filter(
      ({ item }) => item === 'shop_db.1',
    );
  const listParts = () =>
    listSnapshots()
      .map(({ id, part }) => `${id} ${part}`)
      .sort();
  const partsOf = (id: string | undefined) =>
    ['data', 'files', 'manifest'].map((part) => `${id} ${part}`);
  const [old] = listSnapshots() as [Snapshot];
  const oldParts = listParts();

  const added = await backUp('new');
  t.strictSame(
    listParts(),
    [...oldParts, ...partsOf(added)].sort(),
    'the layouts lie side by side',
  );
  const listed = await shoal('backup', 'ls', '--all');
  for (const [id, rows] of [
    [added, 'new\n'],
    [old.id, 'rows\n'],
  ]) {
    t.match(listed, new RegExp(`^${id} `, 'm'));
    await shoal('backup', 'restore', 'shop_db', '--backup', `${id}`);
    t.strictSame([read('shop_rows', 'loaded'), read('shop_uploads', 'photo')], [rows, 'photo\n']);
  }

  // Retention spares the backups from before a rebuild. Those of a swarm that was upgraded in place are of its own era.
  const era = listSnapshots().find(({ id }) => id === added)?.era;
  restic('tag', `--tag=era=${old.era}`, `--remove=era=${old.era}`, `--add=era=${era}`);
  await shoal('backup', 'setup', '--keep', 'last=1', '--verify', 'full');
  const last = await backUp('last');
  t.strictSame(listParts(), partsOf(last), 'backups of both layouts expire whole');
  t.match(restic('check', '--read-data'), /no errors were found/);
  await shoal('backup', 'restore', 'shop_db');
  t.equal(read('shop_rows', 'loaded'), 'last\n');
});

// It has two runs, each with a streamed dump and its files, a volume that was read in place, and a global service's volume.
t.test('a backup of 0.8 rebuilds its swarm', { skip, timeout: 300_000 }, async (t) => {
  const { lab, read, startEmpty } = await rebuildSwarm(t, '0.8');
  const restore = (...args: string[]) =>
    lab.on('node1', 'sh', '-c', '"$@" 2>&1', 'sh', ...shoalArgv, 'backup', 'restore', ...args);

  await restore('db');
  t.equal(read('rows', 'loaded'), 'rows\n', 'the dump is loaded');
  t.equal(read('rows', 'keys/key'), 'key\n', 'a path within its volume is restored');
  t.equal(read('uploads', 'photo'), 'photo\n', 'the mount beside the dump is restored');

  // The cache was empty in the second run.
  t.match(
    await restore('media', '--backup', 'db981785f7f0'),
    /\/media\/clock/,
    'the changed path is named',
  );
  t.equal(read('films', 'film'), 'film\n', 'the volume that was read in place is restored');
  t.equal(read('cache', 'entry'), 'entry\n', 'the copied volume is restored');

  await restore('logs', '--node', 'node1', '--backup', 'b89c9a1390ac');
  t.equal(read('logs', 'log'), 'line\n', "the new node has the global service's data");
  t.equal(await startEmpty(), 'hunter2', 'a task runs with the restored secret');
});

// It has a run with a declared cluster, a server's dump and two doubtful backups, and an earlier good one of each.
t.test('a backup of 0.9 rebuilds its swarm', { skip, timeout: 300_000 }, async (t) => {
  const { lab, read } = await rebuildSwarm(t, '0.9');
  const restore = (...args: string[]) =>
    lab.on('node1', 'sh', '-c', '"$@" 2>&1', 'sh', ...shoalArgv, 'backup', 'restore', ...args);

  t.match(await restore('kv'), /these 2 replicas stop together/);
  t.equal(read('kv1', 'key'), '1799148970263341486\n', 'the first member has its data');
  t.equal(read('kv2', 'key'), '1799148970109011495\n', 'the second member has its data');

  t.match(await restore('crashy'), /restored backup db1ea81b0d66/, 'the mark is read');
  t.equal(read('pages', 'page'), '1799148983480901828\n', 'the data from before the crashes');

  await restore('db');
  t.equal(read('rows', 'loaded'), '1799148975929387362\n', "the server's dump is loaded");
  t.match(
    await lab.on('node1', ...shoalArgv, 'backup', 'ls', '--all'),
    /^ba6b44fd8f91 .*\(undumped\)/m,
  );
});
