import { once } from 'node:events';
import fs, { mkdirSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { nameStaged } from '../../../../src/features/backup/restore/core/staging.ts';
import { Workspace } from '../../../../src/features/backup/restore/node/workspace.ts';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.ts';
import { scratch } from '../../../cli/shoal.ts';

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

const DRILL = { ...JOB, isDrill: true };

t.test('no margin refuses a restore, and no apparent size refuses a drill', async (t) => {
  const { store, disk, bindDisk, dir } = openDisks(t);
  await t.resolves(new Workspace(store, { ...DRILL, bytes: 5_000 }).stage(extract, signal));
  for (const scarce of [{ bavail: 5 }, { bavail: 800, ffree: 4 }]) {
    for (const one of [disk, bindDisk]) Object.assign(one, scarce);
    for (const source of ['a', join(dir, 'bind')])
      for (const bytes of [5, 5_000]) {
        const job = { ...JOB, bytes, sources: [{ name: 'a', source }] };
        await t.resolves(new Workspace(store, job).stage(extract, signal));
      }
    await t.rejects(new Workspace(store, DRILL).stage(extract, signal), SHORTAGE);
  }
});

t.test('a drill is cancelled at the reserve, and a restore before the disk is full', async (t) => {
  const { store, disk } = openDisks(t);
  for (const [base, bavail, error] of [
    [DRILL, 99, SHORTAGE],
    [JOB, 7, /needs more than the 800 B that are free.*free some space/],
  ] as const) {
    const job = { ...base, bytes: 801 };
    const fill = async (_path: string, limited: AbortSignal) => {
      disk.bavail = bavail;
      await once(limited, 'abort');
      throw new Error('killed');
    };
    disk.bavail = 800;
    await t.rejects(new Workspace(store, job).stage(fill, signal), error);
    disk.bavail = 800;
    await store.create(nameStaged(job, 'a'), {});
    await t.rejects(new Workspace(store, { ...job, isDump: true }).load(fill, signal), error);
  }
  disk.bavail = 800;
  const workspace = new Workspace(store, { ...DRILL, isDump: true });
  await t.rejects(
    workspace.load(() => Promise.reject(new Error('bad dump')), signal),
    /bad dump/,
  );
  const fillQuickly = async () => void Object.assign(disk, { bavail: 99 });
  await t.rejects(workspace.load(fillQuickly, signal), SHORTAGE, 'also between two polls');
});

t.test('a restore that is known to fit may use the last byte', async (t) => {
  const { store, disk } = openDisks(t);
  const fill = async (path: string, limited: AbortSignal) => {
    disk.bavail = 0;
    await delay(300, undefined, { signal: limited });
    await extract(path);
  };
  await t.resolves(new Workspace(store, { ...JOB, bytes: 800 }).stage(fill, signal));
});
