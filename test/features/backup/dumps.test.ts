import {
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import t, { type Test } from 'tap';
import { serviceWarnings } from '../../../src/api/core/service-spec.ts';
import { nameStaged } from '../../../src/features/backup/restore/core/staging.ts';
import { Workspace } from '../../../src/features/backup/restore/node/workspace.ts';
import { openHostStore } from '../../../src/features/volumes/storage/stores.ts';
import { serviceLabelRefusal } from '../../../src/model/service-mistakes.ts';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import { scratch } from '../../e2e/support/lab.ts';

const read = (path: string) => readFileSync(path, 'utf8');
function write(path: string, text: string) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text, { mode: 0o640 });
}

/** Stages a dump for `db`, `other`, `lost` and a bind mount, with a copy of `uploads`. All but `lost` have live data. */
async function stageDump(t: Test) {
  const dir = scratch(t);
  const store = openHostStore(dir);
  const bind = join(dir, 'bind');
  const names = ['db', 'uploads', 'other', 'lost'];
  const sources = [
    ...names.map((name) => ({ name, source: name, isCopied: name === 'uploads' })),
    { name: '_bind', source: bind },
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
  const live = (name: string) => join(dir, 'volumes', name, '_data');
  const staged = (name: string) => live(nameStaged(job, name));
  const files = [live('db'), live('uploads'), live('other'), bind].map((one) => `${one}/file`);
  for (const file of files) write(file, 'live');
  const workspace = new Workspace(store, job);
  await workspace.stage(async (download) => {
    write(`${download}/dump`, 'dump');
    write(`${download}/uploads/file`, 'saved');
  }, new AbortController().signal);
  for (const name of names) await store.create(nameStaged(job, name), {});
  return { workspace, live, staged, bind, readLive: () => files.map(read) };
}

t.test('only the mounts that were filled or copied replace live data', async (t) => {
  const { workspace, live, staged, bind, readLive } = await stageDump(t);
  write(`${staged('other')}/tmp/.keep`, '');
  await t.rejects(workspace.settle([]), /wrote nothing/);
  write(`${staged('db')}/file`, 'rows');
  t.strictSame((await workspace.settle([])).sort(), [bind, 'lost', 'other']);
  t.equal((await workspace.install()).length, 2);
  t.strictSame(readLive(), ['rows', 'saved', 'live', 'live']);
  t.ok(statSync(live('lost')).isDirectory());
});

t.test('a file that equals the dump survives the stop of the loader', async (t) => {
  const { workspace, staged, bind } = await stageDump(t);
  const dir = `${staged('db')}/redis`;
  const file = `${dir}/dump.rdb`;
  write(file, 'dump');
  write(`${dir}/log`, 'same');
  const copies = await workspace.load(async () => {}, new AbortController().signal);
  write(file, 'an empty database');
  await workspace.settle(copies);
  t.strictSame(
    [read(file), statSync(file).mode & 0o777, read(`${dir}/log`)],
    ['dump', 0o640, 'same'],
  );

  mkdirSync(`${dir}/appendonlydir`);
  await t.rejects(workspace.settle(copies), /while appendonly is on/);
  rmSync(file);
  await t.rejects(workspace.settle(copies), /removed the file/);
  write(`${bind}/dump.rdb`, 'live');
  renameSync(dir, `${dir}.old`);
  symlinkSync(bind, dir);
  await t.rejects(workspace.settle(copies), /removed the file/);
  await t.rejects(workspace.settle([`${bind}/dump.rdb`]), /removed the file/);
  t.equal(read(`${bind}/dump.rdb`), 'live', 'nothing is written outside the staged mounts');
});

t.test('a deployment warns about backup labels that would lose data', async (t) => {
  const mounts = ['data', 'srv/uploads', 'shared'].map(
    (path, index) =>
      ({
        type: 'volume',
        source: `v${index}`,
        target: `/${path}`,
        readOnly: path === 'shared',
      }) as const,
  );
  const warn = (backup: Record<string, string>, volumes = 'pinned') => {
    const labels = Object.entries(backup).map(([key, value]) => [`shoal.backup.${key}`, value]);
    const spec: ServiceSpec = {
      name: 'db',
      labels: { 'shoal.volumes': volumes, ...Object.fromEntries(labels) },
      mode: { kind: 'replicated', replicas: 1 },
      task: { container: { image: 'db', mounts } },
    };
    return serviceLabelRefusal(spec) ?? serviceWarnings(spec, []).join('\n');
  };
  const commands = { dump: 'a', restore: 'b' };
  t.equal(warn({ exclude: '/' }), '');
  t.equal(warn({ ...commands, files: '/srv' }), '');
  t.equal(warn({ ...commands, exclude: '/srv/uploads/' }), '');
  t.match(warn(commands), /instead of \/data, \/srv\/uploads: /);
  t.match(warn({ ...commands, files: '/' }), /no mount is left/);
  t.match(warn({ ...commands, files: '/srv' }, 'free'), /only replicas with lasting data/);
  t.match(warn({ dump: 'a', files: '/srv' }), /add the label shoal.backup.restore/);
  t.match(
    warn({ exclude: '/data,/dat' }),
    /^label shoal.backup.exclude has \/dat, which matches no/,
  );
  t.equal(warn({ files: '/data/sub' }), '');
  for (const files of ['/dat/sub', '/shared/sub'])
    t.match(warn({ files }), /shoal.backup.files has .* matches no mount/);
  t.match(
    warn({ files: '/data/sub', exclude: '/data' }),
    /shoal.backup.files has .* matches no mount/,
  );
  t.match(warn({ exclude: '/data/sub' }), /shoal.backup.exclude has .* matches no mount/);
});

t.test('a deployment warns if an excluded mount is inside a saved one', async (t) => {
  const warn = (excluded: string) => {
    const mounts = ['/a/cache', '/a-b', '/a'].map(
      (source, at) => ({ type: 'bind', source, target: `/${at}` }) as const,
    );
    const labels = { 'shoal.volumes': 'pinned', 'shoal.backup.exclude': excluded };
    const task = { container: { image: 'db', mounts } };
    return serviceWarnings(
      { name: 'db', labels, mode: { kind: 'replicated', replicas: 1 }, task },
      [],
    ).join();
  };
  t.match(warn('/0'), /\/0 in label .* as a part of \/a:/);
  for (const excluded of ['/1', '/2', '/0,/2']) t.equal(warn(excluded), '');
});

t.test('the dump of a network volume needs no pin', async (t) => {
  const volume = { driver: { options: { type: 'nfs' } } };
  const mounts = [{ type: 'volume', source: 'data', target: '/data', volume }] as const;
  const spec: ServiceSpec = {
    name: 'db',
    labels: { 'shoal.backup.dump': 'a', 'shoal.backup.restore': 'b' },
    mode: { kind: 'replicated', replicas: 1 },
    task: { container: { image: 'db', mounts } },
  };
  t.strictSame(serviceWarnings(spec, []), []);
});
