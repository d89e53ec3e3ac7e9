import { chmodSync, chownSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { Mount } from '../../../src/model/service-model.ts';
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
  const facts = hostFactsOf(folder, join(dir, 'volumes'), undefined, {
    folders: [],
    files: [],
  });
  const volumeFolder = (mount: Mount, uid = 0, more = {}) =>
    facts.volumeFolder(mount, { command: { uid, gid: uid }, ...more });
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

  const named = (source: string) => ({ ...mount, source });
  t.strictSame(ownership(volumeFolder(named('v4'), 9)), { uid: 9, gid: 9, mode: 0o2750 }, 'a user');
  t.match(ownership(volumeFolder(mount, 9)), { uid: 5 }, "it takes no other user's volume");
  t.match(ownership(volumeFolder({ ...named('v3'), readOnly: true }, 9)), root, 'a reader');
  t.match(ownership(volumeFolder(named('v3'), 9)), { uid: 9 }, "root's empty volume");
  mkdirSync(join(uncopied, 'data'));
  t.match(ownership(volumeFolder(named('v2'), 9)), root, "root's data");
  const byDefault = { hasDefaultUser: true };
  t.throws(() => volumeFolder(named('v2'), 9, byDefault), /volume v2 belongs to root/);
  t.equal(volumeFolder({ ...named('v2'), readOnly: true }, 9, byDefault), uncopied);
});

t.test('creates the source of a bind mount only if it is missing', async (t) => {
  const dir = t.testdir({ file: 'text' });
  const bind = { createMountpoint: true };
  const mounts = ['file', 'a/b'].map((name) => ({ type: 'bind', source: join(dir, name), bind }));
  checkBindSources({ container: { mounts } } as never);
  t.ok(statSync(join(dir, 'file')).isFile());
  t.ok(statSync(join(dir, 'a/b')).isDirectory());
});
