/** The photo server: a volume that fills 70 % of an ext4 disk, which has no room for a copy. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readdirSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { Workspace } from '../../../src/features/backup/restore/node/workspace.ts';
import { openHostStore } from '../../../src/features/volumes/storage/stores.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { run } from '../../support/run.ts';
import { useRunDir } from '../../support/run-directory.ts';
import { saveSources } from './support/replica.ts';
import { setUp } from './support/repository.ts';

const timeout = 900_000;
const skip = skipUnless('root', 'restic', 'mkfs.ext4');
const PHOTO_BYTES = 1 << 20;

/** Appends to a log, replaces a file, and creates and deletes others. */
const WRITER = `
import itertools, os, time
for n in itertools.count():
    with open('log', 'a') as log: log.write('%d\\n' % n)
    os.mkdir('upload%d' % n)
    for name in 'upload%d/part' % n, 'index.new':
        with open(name, 'wb') as file: file.write(os.urandom(16384))
    os.rename('index.new', 'index')
    if n >= 20: os.remove('upload%d/part' % (n - 20)); os.rmdir('upload%d' % (n - 20))
    if n == 20: print(flush=True)
    time.sleep(0.01)`;

function mountDisk(t: Test): string {
  const path = join(makeTempDir('shoal-disk-', '/var/tmp'), 'disk');
  mkdirSync(path);
  run('truncate', '-s', '256M', `${path}.img`);
  run('mkfs.ext4', '-q', `${path}.img`);
  run('mount', '-o', 'loop', `${path}.img`, path);
  t.teardown(() => void run('umount', '-l', path));
  return path;
}

function measure(disk: string) {
  const { blocks, bfree, bsize } = statfsSync(disk);
  return { totalBytes: blocks * bsize, usedBytes: (blocks - bfree) * bsize };
}

const hashPhotos = (volume: string) => run('sh', '-c', 'cd "$0" && cksum photos/*', volume);
const sizeOf = (path: string) => Number.parseInt(run('du', '-sb', path), 10);

t.setTimeout(timeout);
t.test(
  'a volume larger than the free space is saved and restored',
  { skip, timeout },
  async (t) => {
    const { path, repository } = setUp(t);
    const disk = mountDisk(t);
    useRunDir(t, disk);
    const volume = await openHostStore(join(disk, 'host')).create('photos', {});
    mkdirSync(join(volume, 'photos'));
    const count = Math.ceil((0.7 * measure(disk).totalBytes) / PHOTO_BYTES);
    for (let n = 0; n < count; n++)
      writeFileSync(`${volume}/photos/${n}`, randomBytes(PHOTO_BYTES));
    const source = { name: 'photos', source: 'photos', target: '/data' };
    await t.rejects(
      saveSources(path, [source], disk),
      /would leave less .* shoal.backup.in-place=\//,
    );

    const writer = spawn('/usr/bin/python3', ['-Sc', WRITER], {
      cwd: volume,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    t.teardown(() => void writer.kill('SIGKILL'));
    await once(writer.stdout, 'data');
    async function save(label: string) {
      const [{ usedBytes }, repositoryBytes] = [measure(disk), sizeOf(path)];
      let extraBytes = 0;
      const timer = setInterval(() => {
        extraBytes = Math.max(extraBytes, measure(disk).usedBytes - usedBytes);
      }, 20);
      const { bytes, pauseMs } = await saveSources(
        path,
        [{ ...source, isInPlace: true }],
        disk,
      ).finally(() => clearInterval(timer));
      const uploadedBytes = sizeOf(path) - repositoryBytes;
      t.comment(
        label,
        JSON.stringify({ ...measure(disk), bytes, pauseMs, extraBytes, uploadedBytes }),
      );
      t.equal(pauseMs, 0, `${label}: nothing is paused`);
      return { extraBytes, uploadedBytes };
    }
    t.ok((await save('first backup')).uploadedBytes > count * PHOTO_BYTES);
    const second = await save('second backup');
    t.ok(second.uploadedBytes < 4 * PHOTO_BYTES, 'only the changes are uploaded');
    t.ok(second.extraBytes < 8 * PHOTO_BYTES, 'and need space');
    t.equal(writer.exitCode, null, 'no write has failed');
    writer.kill('SIGKILL');

    const [backup] = await repository.list();
    if (backup === undefined) throw new Error('the backup is not listed');
    t.ok((await repository.readManifest(backup)).changes?.count, 'the changes are recorded');
    const host = join(mountDisk(t), 'host');
    mkdirSync(join(host, 'volumes'), { recursive: true });
    const store = openHostStore(host);
    const workspace = new Workspace(store, {
      item: 'photos.1',
      attempt: '00000000',
      isDrill: false,
      isDump: false,
      bytes: backup.bytes,
      runtime: 'host',
      sources: [source],
    });
    await workspace.stage(async (download) => {
      t.strictSame(await repository.extract(backup, download), []);
    }, new AbortController().signal);
    await workspace.install();
    await workspace.discard();
    const restored = (await store.list()).find(({ name }) => name === 'photos')?.folder ?? '';
    t.equal(readdirSync(join(restored, 'photos')).length, count);
    t.equal(hashPhotos(restored), hashPhotos(volume));
  },
);
