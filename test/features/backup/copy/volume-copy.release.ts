/** The copy on real filesystems and engines. */
import { mkdirSync, readdirSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import { createConnection } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { findPauseLimit } from '../../../../src/features/backup/copy/pause-limit.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';
import { TestEngine } from '../../../support/engine.ts';
import { importImage } from '../../../support/image.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { run } from '../../../support/run.ts';
import { until } from '../../../support/until.ts';
import { checkMappedWriter, createBed, PYTHON } from './bed.ts';

t.setTimeout(900_000);

const needs = (...tools: string[]) => ({
  skip: skipUnless('root', PYTHON, ...tools),
  timeout: 600_000,
});

function mountDisk(t: Test, mkfs: string, flags: readonly string[] = [], size = '320M'): string {
  const path = join(makeTempDir('shoal-disk-', '/var/tmp'), 'disk');
  mkdirSync(path);
  run('truncate', '-s', size, `${path}.img`);
  run(mkfs, '-q', ...flags, `${path}.img`);
  run('mount', '-o', 'loop', `${path}.img`, path);
  t.teardown(() => void run('umount', '-l', path));
  return path;
}

// ext4 has timestamps in whole seconds if its inodes have 128 bytes.
for (const command of ['mkfs.ext4', 'mkfs.ext4 -I 128', 'mkfs.xfs', 'mkfs.btrfs']) {
  const [mkfs = '', ...flags] = command.split(' ');
  t.test(`mapped writes after ${command}`, needs(mkfs), async (t) => {
    const disk = mountDisk(t, mkfs, flags);
    await checkMappedWriter(t, createBed(t, disk));
    // A reflink writes back by itself, so a copy to another disk is a separate case.
    const bed = createBed(t, disk);
    const sources = bed.request.sources.map(({ name, path }) => {
      run('ln', '-s', path, `${path}-link`);
      return { name, path: `${path}-link` };
    });
    const dataDir = makeTempDir('shoal-copy-');
    await checkMappedWriter(t, { ...bed, copy: () => bed.copy({ sources, dataDir }) });
  });
}

t.test('mapped writes on tmpfs', needs(), (t) => checkMappedWriter(t, createBed(t, '/dev/shm')));

for (const mkfs of ['mkfs.xfs', 'mkfs.btrfs'])
  t.test(`a reflink needs no room after ${mkfs}`, needs(mkfs), async (t) => {
    const bed = createBed(t, mountDisk(t, mkfs));
    const { bavail, bsize } = statfsSync(bed.a);
    writeFileSync(join(bed.a, 'large'), Buffer.alloc(Math.floor(0.6 * bavail * bsize), 1));
    const copy = await bed.copy();
    t.equal(run('cmp', join(bed.a, 'large'), join(copy.root, 'a/large')), '');
    await copy.release();
  });

t.test('a copy never fills the disk', needs('mkfs.ext4'), async (t) => {
  const bed = createBed(t, mountDisk(t, 'mkfs.ext4', [], '32M'));
  writeFileSync(join(bed.a, 'first'), Buffer.alloc(5e6, 1));
  const copy = await bed.copy();
  const { bavail, bsize } = statfsSync(bed.a);
  writeFileSync(join(bed.a, 'second'), Buffer.alloc(bavail * bsize - 500_000, 1));
  await until(() => copy.signal.aborted);
  t.match(copy.signal.reason.message, /almost full/);
  await copy.release();
  await t.rejects(bed.copy(), /would leave less than .* free: .* shoal.backup.in-place=/);
  t.strictSame(readdirSync(join(bed.dir, 'backup-copy')), []);
});

for (const kind of ['docker', 'podman'] as const)
  t.test(`two containers of ${kind} share two volumes`, needs('engine', kind), async (t) => {
    const engine = new TestEngine({ kind });
    t.teardown(() => engine.remove());
    await engine.start();
    importImage([engine.socket], 'writer:1');
    const names = ['one', 'two'];
    for (const name of names)
      engine.docker(
        ...`run -d --name ${name} --network none -v data-a:/a -v data-b:/b --health-cmd true --health-interval 1s writer:1 sh -c`.split(
          ' ',
        ),
        `while :; do echo >>/a/${name}; echo >>/b/${name}; usleep 5000; done`,
      );
    const locate = (name: string) =>
      engine.docker('volume', 'inspect', '-f', '{{.Mountpoint}}', `data-${name}`);
    const sources = ['a', 'b'].map((name) => ({ name, path: locate(name) }));
    const connect = async () => createConnection(engine.socket);
    const agent = {
      node: {},
      engine: { name: kind, prefix: '', headers: {}, apiVersion: '1.41', connect },
    } as never;
    t.equal(await findPauseLimit(agent, sources), 3_500);
    t.equal(await findPauseLimit(agent, [{ path: '/srv/other' }]), 5_000);
    for (const state of ['running', 'paused']) {
      if (state === 'paused') engine.docker('pause', 'two');
      const copy = await createBed(t).copy({ sources });
      t.ok(copy.pauseMs > 0);
      const sizeOf = (path: string) => statSync(join(copy.root, path)).size;
      for (const name of names)
        t.ok([0, 1].includes(sizeOf(`a/${name}`) - sizeOf(`b/${name}`)), name);
      await until(() => statSync(join(locate('a'), 'one')).size > sizeOf('a/one'));
      t.equal(engine.docker('inspect', '-f', '{{.State.Status}}', ...names), `running\n${state}`);
      await copy.release();
    }
    engine.docker('unpause', 'two');
  });
