import { chmodSync, chownSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { checkBindSources, hostFactsOf } from '../../../src/runtime/host/io/host-facts.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root');

t.test('gives a new volume the owner and mode of the directory it covers', { skip }, async (t) => {
  const dir = t.testdir();
  const covered = join(dir, 'data');
  mkdirSync(covered);
  chownSync(covered, 65_534, 7);
  chmodSync(covered, 0o2750);
  const folder = { path: join(dir, 'task'), diskPath: join(dir, 'task') };
  const { volumeFolder } = hostFactsOf(folder, join(dir, 'volumes'), undefined, {
    folders: [],
    files: [],
  });
  const ownership = (path: string) => {
    const { uid, gid, mode } = statSync(path);
    return { uid, gid, mode: mode & 0o7777 };
  };
  const mount = { type: 'volume', source: 'v1', target: covered } as const;
  const volume = volumeFolder(mount);
  t.equal(volume, join(dir, 'volumes/v1/_data'));
  t.strictSame(ownership(volume), { uid: 65_534, gid: 7, mode: 0o2750 });

  chownSync(volume, 5, 5);
  t.match(ownership(volumeFolder(mount)), { uid: 5, gid: 5 }, 'an existing volume keeps its owner');

  const anonymous = volumeFolder({ type: 'volume', target: covered });
  t.match(ownership(anonymous), { uid: 65_534, gid: 7 });
  const root = { uid: 0, gid: 0 };
  const uncopied = volumeFolder({ ...mount, source: 'v2', volume: { noCopy: true } });
  t.match(ownership(uncopied), root, 'nocopy');
  const elsewhere = volumeFolder({ ...mount, source: 'v3', target: join(dir, 'none') });
  t.match(ownership(elsewhere), root, 'the directory does not exist');
});

t.test('creates the source of a bind mount only if it is missing', async (t) => {
  const dir = t.testdir({ file: 'text' });
  const bind = { createMountpoint: true };
  const mounts = ['file', 'a/b'].map((name) => ({ type: 'bind', source: join(dir, name), bind }));
  checkBindSources({ container: { mounts } } as never);
  t.ok(statSync(join(dir, 'file')).isFile());
  t.ok(statSync(join(dir, 'a/b')).isDirectory());
});
