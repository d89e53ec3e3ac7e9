import { randomBytes } from 'node:crypto';
import { chmodSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { start } from '../../e2e/support/process.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { until } from '../../support/until.ts';
import { MANIFEST, options, RESTIC, setUp } from './support/repository.ts';

t.test(
  'a backup restores, and one that reuses a damaged blob is not good',
  options(),
  async (t) => {
    const { repository, save, path, source } = setUp(t);
    const { id } = await save();
    const [backup] = await repository.list();
    if (backup?.id !== id) throw new Error('the backup is not listed');
    const readBack = { bytes: 50_000, skippedBytes: 0 };
    t.strictSame(await repository.readManifest(backup), { ...MANIFEST, readBack });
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
  'a command waits for the lock of a live process for a bounded time, and removes that of a dead one',
  options(),
  async (t) => {
    const { repository, open, path, locks, source, wrapRestic } = setUp(t);
    const script = 'mkfifo "$1/pipe"; exec restic --no-cache -r "$0" backup --stdin <>"$1/pipe"';
    const other = start(t, ['sh', '-c', script, path, source], {
      env: { RESTIC_PASSWORD: 'password' },
    });
    await until('the other process has a lock', 60_000, () => locks().length > 0);
    await repository.removeStaleLocks();
    await t.rejects(open({}, 1).prune(), /another restic process has locked/);
    wrapRestic(`${RESTIC} "$@" || { touch ${source}/refused; exit 1; }`);
    const pruning = t.resolves(repository.prune());
    await until('the prune is refused', 60_000, () => readdirSync(source).includes('refused'));
    await other.stop('SIGKILL');
    await pruning;
  },
);

t.test('a forget that deletes nothing fails', options(), async (t) => {
  const { repository, save, source, wrapRestic } = setUp(t);
  await save('sample');
  const all = (await repository.listSnapshots()).map(({ snapshot }) => snapshot);
  wrapRestic(`case "$*" in *forget*) mkdir ${source}/refused && exit; esac; exec ${RESTIC} "$@"`);
  await t.rejects(repository.forget(all), /did not delete 2 of 2/);
  await t.resolves(repository.forget(all));
});
