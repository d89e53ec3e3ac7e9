import { randomBytes } from 'node:crypto';
import { chmodSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { labRunDir } from '../../../src/base/io/run-directory.js';
import { Repository } from '../../../src/features/backup/restic/repository.js';
import { createRunDir, removeRunDirs } from '../../../src/tools/lab/run-directories.js';
import { start } from '../../e2e/support/process.js';
import { makeTempDir } from '../../support/cleanup/index.js';
import { findProgram, skipUnless } from '../../support/prerequisites.js';
import { createCheapRepository } from '../../support/restic.js';
import { until } from '../../support/until.js';

const options = () => ({ skip: skipUnless('root', 'restic'), timeout: 180_000 });
const RESTIC = findProgram('restic') ?? '';
const MANIFEST = { schema: 1, hostname: 'node1', nodeId: 'n1' } as const;

function setUp(t: Test) {
  const dataDir = makeTempDir('shoal-backup-');
  // Keeps the in-memory files out of the directory of an installed agent.
  createRunDir(labRunDir(dataDir));
  t.teardown(() => removeRunDirs([labRunDir(dataDir)]));
  const [path, source] = [join(dataDir, "it's $here"), join(dataDir, 'source')];
  createCheapRepository(path, 'password');
  mkdirSync(source);
  writeFileSync(join(source, 'file'), randomBytes(50_000), { mode: 0o640 });
  const stop = new AbortController();
  const repository = new Repository(
    { config: { dataDir }, engine: undefined },
    { repository: path, password: 'password' },
    stop.signal,
  );
  return {
    path,
    source,
    stop,
    repository,
    locks: () => readdirSync(join(path, 'locks')).filter((name) => name.length === 64),
    save: () =>
      repository.save(
        { swarm: 's', era: 0, run: 1, verify: 'full' },
        { item: 'db.1', method: 'files', atMs: 1, bytes: 1 },
        source,
        MANIFEST,
      ),
    /** Replaces restic in `PATH` by a script. */
    wrapRestic(script: string) {
      const { PATH } = process.env;
      writeFileSync(join(dataDir, 'restic'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
      process.env['PATH'] = `${dataDir}:${PATH}`;
      t.teardown(() => Object.assign(process.env, { PATH }));
    },
  };
}

t.test(
  'a backup restores, and one that reuses a damaged blob is not good',
  options(),
  async (t) => {
    const { repository, save, path, source } = setUp(t);
    const { id } = await save();
    const [backup] = await repository.list();
    if (backup?.id !== id) throw new Error('the backup is not listed');
    t.strictSame(await repository.readManifest(backup), MANIFEST);
    const target = makeTempDir('shoal-backup-');
    await repository.extract(backup, target);
    t.ok(readFileSync(join(target, 'file')).equals(readFileSync(join(source, 'file'))));
    t.equal(statSync(join(target, 'file')).mode & 0o777, 0o640);

    for (const name of readdirSync(path, { recursive: true, encoding: 'utf8' })) {
      const file = join(path, name);
      if (statSync(file).size > 50_000) writeFileSync(file, readFileSync(file).fill(0, 100, 200));
    }
    await t.rejects(save(), /restic dump failed/);
    t.strictSame(await repository.list(), [backup]);
  },
);

t.test("the nodes' key is added once", options(), async (t) => {
  const { repository, path } = setUp(t);
  const id = await repository.probe();
  t.strictSame(await repository.admitNodes(id), await repository.admitNodes(id));
  t.equal(readdirSync(join(path, 'keys')).length, 2);
});

t.test('a snapshot that lacks an unreadable file is not good', options(), async (t) => {
  const { repository, save, source, wrapRestic } = setUp(t);
  writeFileSync(join(source, 'unreadable'), 'x');
  chmodSync(join(source, 'unreadable'), 0);
  wrapRestic(`exec setpriv --bounding-set=-all --inh-caps=-all ${RESTIC} "$@"`);
  await t.rejects(save(), /restic backup failed.*unreadable/);
  t.equal((await repository.listSnapshots()).length, 1, 'although restic has saved it');
  t.strictSame(await repository.list(), []);
});

t.test('a cancelled restic exits, and removes its lock', options(), async (t) => {
  const { save, stop, locks, path, source, wrapRestic } = setUp(t);
  wrapRestic(`exec ${RESTIC} --limit-upload=16 "$@"`);
  writeFileSync(join(source, 'large'), randomBytes(2 << 20));
  const saving = t.rejects(save(), /cancelled/);
  const isUploading = () => readdirSync(join(path, 'data')).length > 0;
  await until('restic is uploading', 60_000, isUploading);
  t.equal(locks().length, 1);
  stop.abort(new Error('cancelled'));
  await saving;
  t.strictSame(locks(), []);
});

t.test(
  'a restic that is cancelled while it starts is interrupted, not killed',
  options(),
  async (t) => {
    const { repository, stop, source, wrapRestic } = setUp(t);
    const handle = `$SIG{INT} = sub { mkdir "interrupted"; exit }; sleep 99`;
    wrapRestic(`cd ${source}; touch started; sleep 1; exec perl -e '${handle}'`);
    const probing = t.rejects(repository.probe(), /cancelled/);
    await until('restic is starting', 60_000, () => readdirSync(source).includes('started'));
    stop.abort(new Error('cancelled'));
    await probing;
    t.ok(readdirSync(source).includes('interrupted'));
  },
);

t.test(
  'the lock of a live process stays, and that of a dead one is removed',
  options(),
  async (t) => {
    const { repository, path, locks, source } = setUp(t);
    const script = 'mkfifo "$1/pipe"; exec restic --no-cache -r "$0" backup --stdin <>"$1/pipe"';
    const other = start(t, ['sh', '-c', script, path, source], {
      env: { RESTIC_PASSWORD: 'password' },
    });
    await until('the other process has a lock', 60_000, () => locks().length > 0);
    await repository.removeStaleLocks();
    await t.rejects(repository.prune(), /another restic process has locked/);
    await other.stop('SIGKILL');
    await repository.removeStaleLocks();
    await t.resolves(repository.prune());
  },
);
