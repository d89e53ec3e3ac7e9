import { once } from 'node:events';
import fs, { mkdirSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { nameStaged } from '../../../../src/features/backup/restore/core/staging.js';
import { Workspace } from '../../../../src/features/backup/restore/node/workspace.js';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.js';
import { scratch } from '../../../cli/shoal.js';

const { signal } = new AbortController();
const JOB = {
  item: 'db.1',
  attempt: '00000000',
  isDrill: false,
  isDump: false,
  bytes: 1,
  runtime: 'host',
  sources: [{ name: 'a', source: 'a' }],
} as const;
const SHORTAGE = /must leave 100 B and 5 % of the inodes free.*free some space/;

/** The volumes and the bind mounts each have a disk of 1,000 bytes, of which 100 are the reserve. */
function openDisks(t: Test) {
  const dir = scratch(t);
  const makeDisk = () => ({ bsize: 1, blocks: 1_000, bavail: 800, files: 100, ffree: 100 });
  const [disk, bindDisk] = [makeDisk(), makeDisk()];
  const { statfs } = fs.promises;
  const replace = (value: unknown) => {
    Object.assign(fs.promises, { statfs: value });
    syncBuiltinESMExports();
  };
  replace(async (path: string) => (path.startsWith(join(dir, 'volumes')) ? disk : bindDisk));
  t.teardown(() => replace(statfs));
  mkdirSync(join(dir, 'volumes'));
  return { disk, bindDisk, dir, store: openHostStore(dir) };
}

const extract = async (directory: string) => mkdirSync(join(directory, 'a'));

t.test('a restore or drill starts only if the backup fits beside the reserve', async (t) => {
  const { store, disk } = openDisks(t);
  for (const isDrill of [false, true]) {
    const stage = (bytes: number) =>
      new Workspace(store, { ...JOB, isDrill, bytes }).stage(extract, signal);
    await t.resolves(stage(700));
    await t.rejects(stage(701), /needs 701 B, and must leave 100 B.* has 800 B/);
  }
  disk.ffree = 4;
  await t.rejects(new Workspace(store, JOB).stage(extract, signal), / 4 inodes free/);
});

t.test('a download or a load is cancelled when the disk reaches the reserve', async (t) => {
  const { store, disk } = openDisks(t);
  const fill = async (_path: string, limited: AbortSignal) => {
    disk.bavail = 99;
    await once(limited, 'abort');
    throw new Error('killed');
  };
  await t.rejects(new Workspace(store, JOB).stage(fill, signal), SHORTAGE);

  disk.bavail = 800;
  await store.create(nameStaged(JOB, 'a'), {});
  const workspace = new Workspace(store, { ...JOB, isDump: true });
  await t.rejects(workspace.load(fill, signal), SHORTAGE);
  disk.bavail = 800;
  await t.rejects(
    workspace.load(() => Promise.reject(new Error('bad dump')), signal),
    /bad dump/,
  );
  const fillQuickly = async () => void Object.assign(disk, { bavail: 99 });
  await t.rejects(workspace.load(fillQuickly, signal), SHORTAGE, 'also between two polls');
});

t.test("a bind mount's own disk keeps its reserve", async (t) => {
  const { store, bindDisk, dir } = openDisks(t);
  const job = { ...JOB, sources: [{ name: 'a', source: join(dir, 'bind') }] };
  await t.resolves(new Workspace(store, job).stage(extract, signal));
  bindDisk.bavail = 99;
  await t.rejects(new Workspace(store, job).stage(extract, signal), SHORTAGE);
});
