/** Restores into the layouts that bind mounts have on real hosts. */
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { nameStaged } from '../../../../src/features/backup/restore/core/staging.ts';
import {
  type Extractor,
  Workspace,
} from '../../../../src/features/backup/restore/node/workspace.ts';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.ts';
import { findBoundDirectory } from '../../../../src/model/bound-volumes.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { run } from '../../../support/run.ts';

const needs = () => ({ skip: skipUnless('root') });
const { signal } = new AbortController();
const PRELUDE = `cd "$0"
disk() { mkdir -p "$1"; mount -t tmpfs -o size=8m,mode=755 tmpfs "$1"; }
put() { mkdir -p "$(dirname "$1")"; echo "$2" >"$1"; }`;

/**
 * `live` builds the host's directories on a disk of 1 MiB, and `saved` the backup, whose entries are s0, s1, …
 * The source `bound` is a volume that is bound to `app`.
 */
function setUp(t: Test, paths: string[], live: string, saved: string, isDump = false) {
  const [host, backup] = [makeTempDir('shoal-sites-'), makeTempDir('shoal-saved-')];
  run('mount', '-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', host);
  t.teardown(() => void run('umount', '-l', host));
  const sh = (script: string, at = host) => run('sh', '-ec', `${PRELUDE}\n${script}`, at).trim();
  mkdirSync(join(host, 'volumes'));
  sh(live);
  sh(saved, backup);
  const sources = paths.map((path, at) => ({
    name: `s${at}`,
    source: path === 'bound' ? path : join(host, path),
  }));
  const bindings = [{ volume: 'bound', path: join(host, 'app') }];
  const job = {
    item: 'db.1',
    attempt: '00000000',
    isDrill: false,
    isDump,
    bytes: 1,
    runtime: 'host',
    sources,
    bindings,
  } as const;
  const store = openHostStore(host);
  const workspace = new Workspace(store, job);
  const extract: Extractor = async (path, _, names = ['.']) => {
    for (const name of names)
      if (existsSync(join(backup, name))) run('cp', '-a', `${backup}/${name}`, path);
  };
  return {
    host,
    sh,
    workspace,
    extract,
    describe: () => sh('find . -printf "%p %D %i %U %m\\n" | sort'),
    async restore() {
      await workspace.stage(extract, signal);
      for (const { source } of isDump ? sources : []) {
        const staged = nameStaged(job, source);
        sh('put f new', source === 'bound' ? await store.create(staged, {}) : staged);
      }
      const { unrestored } = await workspace.assemble(extract, signal);
      return { unrestored, kept: await workspace.install() };
    },
  };
}

const LAYOUTS = {
  'a directory': 'mkdir app',
  'a mount point': 'disk app',
  'a bind mount of the same disk': 'mkdir app real; mount --bind real app',
  'a link to another disk': 'disk d; mkdir d/real; ln -s d/real app',
  'a link to a mount point': 'disk d; ln -s d app',
  'a directory above a mount point': 'disk app/deep/d',
};

for (const [layout, script] of Object.entries(LAYOUTS))
  t.test(`${layout} is restored, and can be put back`, needs(), async (t) => {
    for (const source of ['app', 'bound'])
      for (const isDump of [false, true]) {
        const live = `${script}; put app/f old; put "app/later$(printf '\\377')" old`;
        const open = () =>
          setUp(t, [source], live, 'put s0/f new; chown 7 s0; chmod 2710 s0', isDump);
        const { sh, restore, workspace } = open();
        const shape = 'findmnt -Rno TARGET "$PWD"; find . -type l';
        const before = sh(shape);
        const { kept } = await restore();
        await workspace.discard();
        t.equal(
          sh('cat app/f; find app/ -maxdepth 1 -name "later*"; find . -name "*shoal-restore*"'),
          'new',
        );
        t.strictSame(
          kept.map((path) => readFileSync(join(path, 'f'), 'utf8')),
          ['old\n'],
        );
        t.equal(sh(shape), before, 'mounts and links stay');
        if (!isDump) t.equal(sh('stat -Lc "%u %a" app'), '7 2710');

        const undone = open();
        const original = undone.describe();
        await undone.restore();
        await undone.workspace.undo();
        await undone.workspace.discard();
        t.equal(undone.describe(), original);
      }
  });

t.test('each disk below a source gets its own files', needs(), async (t) => {
  const { host, sh, restore } = setUp(
    t,
    ['app'],
    'for d in a/d a/d/e ro added; do disk app/$d; put app/$d/f old; done; put app/a/f old; mount -o remount,ro app/ro',
    'for d in a a/d a/d/e ro; do put s0/$d/f new; done',
  );
  const { kept, unrestored } = await restore();
  t.equal(sh('cd app; cat a/f a/d/f a/d/e/f ro/f added/f | xargs'), 'new new new old old');
  t.strictSame(
    kept.map((path) => sh('grep -rh . .', path)),
    ['old', 'old', 'old'],
  );
  t.strictSame(unrestored, [`${host}/app/ro`]);
});

t.test(
  'a mount point needs no other disk, and is untouched while tasks run',
  needs(),
  async (t) => {
    const { sh, workspace, extract, restore } = setUp(
      t,
      ['app'],
      'disk app; mkdir app/lost+found',
      'mkdir -p s0/lost+found s0/.shoal-replaced-1; head -c 3M /dev/urandom >s0/f',
    );
    await workspace.stage(extract, signal);
    t.equal(sh('ls -A app'), 'lost+found');
    await t.rejects(
      workspace.assemble(async () => {}, signal),
      /the backup lacks/,
    );
    t.strictSame((await restore()).kept, []);
    await workspace.discard();
    t.equal(sh('ls -A app'), 'f\nlost+found');
  },
);

t.test('an inner source gets its own copy, not that of the outer one', needs(), async (t) => {
  for (const live of ['', 'disk app', 'disk app/a/db'])
    for (const outer of ['put s0/a/db/f torn', 'mkdir s0; ln -s ../other s0/a']) {
      const { sh, restore } = setUp(
        t,
        ['app', 'app/a/db'],
        `${live}\nput app/a/db/f old; put other/db/f other`,
        `${outer}; put s1/f new`,
      );
      const { kept } = await restore();
      t.equal(sh('cat app/a/db/f other/db/f'), 'new\nother');
      t.strictSame(
        kept.map((path) => sh('grep -rh . .', path)),
        ['old'],
      );
    }
});

t.test('mounts are affected if they lead into the data', needs(), async (t) => {
  const { host, workspace } = setUp(
    t,
    ['app'],
    'mkdir -p real/db real2; ln -s real app; ln -s real/db db',
    '',
  );
  const inside = ['app', 'app/db/', 'real', 'db'].map((path) => join(host, path));
  t.strictSame(
    await workspace.selectAffected([...inside, host, `${host}/real2`, 'volume']),
    inside,
  );
});

t.test('only a writable bind of a data directory makes a bound volume', async (t) => {
  const find = (o: string, device = '/srv//db/', name = 'local') =>
    findBoundDirectory({ name, options: { o, device } });
  t.strictSame([find('bind'), find('rw,rbind')], ['/srv/db', '/srv/db']);
  for (const found of [
    find('bind,ro'),
    find('noatime'),
    find('bind', '/'),
    find('bind', 'db'),
    find('bind', '/a', 'plugin'),
  ])
    t.equal(found, undefined);
});
