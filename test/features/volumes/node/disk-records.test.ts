import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { DiskRecords } from '../../../../src/features/volumes/storage/disk-records.ts';
import { LocalVolumes } from '../../../../src/features/volumes/storage/local-volumes.ts';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.ts';

const ID = { name: 'data', runtime: 'host' } as const;
/** File timestamps advance by timer ticks. */
const TICK_MS = 30;

type Locate = (path: string) => string;
const remove = (at: Locate) => rmSync(at('volumes/data'), { recursive: true });
/** Like an unmount, this puts an older, empty directory at the path. */
const uncover = (path: string) => (at: Locate) => {
  renameSync(at(path), at('disk'));
  renameSync(at('mount-point'), at(path));
};

const CASES: readonly [string, boolean, ...((at: Locate) => unknown)[]][] = [
  ['untouched', false],
  ['removed', true, remove],
  ['emptied', true, (at) => rmSync(at('volumes/data/_data/rows'))],
  [
    'created again',
    true,
    remove,
    () => delay(TICK_MS),
    (at) => mkdirSync(at('volumes/data/_data'), { recursive: true }),
  ],
  ['the disk of all volumes is unmounted', false, uncover('volumes')],
  ["the volume's disk is unmounted", false, uncover('volumes/data')],
  ['the disk of its files is unmounted', false, uncover('volumes/data/_data')],
  ['the records are damaged', false, remove, (at) => writeFileSync(at('disks.json'), '{')],
];

for (const [name, isDeleted, ...steps] of CASES)
  t.test(name, async (t) => {
    const dir = t.testdir({ 'mount-point': {}, volumes: { data: { _data: { rows: '1' } } } });
    const at = (path: string) => join(dir, path);
    const open = () =>
      new LocalVolumes({
        stores: () => [openHostStore(dir)],
        findTasks: () => [],
        disks: new DiskRecords(at('disks.json')),
      });
    await delay(TICK_MS);
    await open().mark(ID, {});
    for (const step of steps) await step(at);
    t.strictSame((await open().list()).deleted, isDeleted ? [ID] : undefined);
  });
