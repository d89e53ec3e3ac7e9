import t from 'tap';
import { parseMounts } from '../../../../src/base/mountinfo.ts';
import { limitPauseMs } from '../../../../src/features/backup/copy/core/health.ts';
import {
  describeLongPause,
  findShortage,
} from '../../../../src/features/backup/copy/core/limits.ts';
import {
  listSubtrees,
  mountsForWriting,
} from '../../../../src/features/backup/copy/core/mounts.ts';
import { fc } from '../../../support/properties.ts';

const table = (...rows: string[]) =>
  parseMounts(rows.map((row, id) => `${id} 0 ${row} - ext4 disk rw\n`).join(''));

t.test('which mounts make a namespace a writer', async (t) => {
  const ofHost = ['8:1 / / rw', '8:2 /sub /srv rw', '8:3 / /srv/my\\040db/wal rw'];
  const data = listSubtrees(table(...ofHost), '1', '/srv/my db');
  for (const [row, expected] of Object.entries({
    '8:2 /sub/my\\040db /data rw,relatime': true,
    '8:2 /sub/my\\040db/file /file rw': true,
    '8:3 / /srv/my\\040db/wal rw': true,
    '8:2 /sub/my\\040db /data ro': false,
    '8:2 /sub/my\\040db2 /data rw': false,
    '8:1 /sub/my\\040db /data rw': false,
    '8:2 /sub /host rw': false,
  }))
    t.equal(mountsForWriting(table(...ofHost, row), data, table(...ofHost)), expected, row);
});

t.test('any path survives the mount table, and any text parses', async (t) => {
  const text = fc.string({ unit: fc.constantFrom(...' \t\n\r\\040/é') });
  const isRead = (path: string) => {
    parseMounts(path);
    const escaped = path.replace(
      /[ \t\n\\]/g,
      (c) => `\\${c.charCodeAt(0).toString(8).padStart(3, '0')}`,
    );
    return table(`8:1 /${escaped} /${escaped} rw`)[0]?.target === `/${path}`;
  };
  await t.resolves(fc.assert(fc.property(text, isRead)));
});

t.test('the strictest health check limits the pause', async (t) => {
  const test = ['CMD', 'true'];
  t.equal(limitPauseMs([]), 5_000);
  t.equal(
    limitPauseMs([
      { test, retries: 0 },
      { test: ['NONE'], retries: 1 },
    ]),
    5_000,
  );
  t.equal(limitPauseMs([{ test }, { test, intervalMs: 1_000 }]), 3_500);
  t.equal(limitPauseMs([{ test, retries: 1, timeoutMs: 400 }]), 200);
});

t.test('a copy leaves a reserve of blocks and inodes', async (t) => {
  const disk = { path: '/d', totalBytes: 1e6, freeBytes: 300_000, totalInodes: 0, freeInodes: 0 };
  t.equal(findShortage(disk, 200_000), undefined);
  t.match(findShortage(disk, 200_001), /less than 97\.66 KiB free/);
  t.match(findShortage({ ...disk, totalInodes: 100, freeInodes: 4 }, 0), /inodes/);
});

t.test('a copy may leave exactly 5 % of the inodes', async (t) => {
  const disk = { path: '/d', totalBytes: 1e6, freeBytes: 300_000, totalInodes: 100, freeInodes: 5 };
  t.equal(findShortage(disk, 0), undefined);
});

t.test('a pause that is too long names its limit in seconds', async (t) => {
  t.match(describeLongPause(3_500), /for more than 3\.5 s: declare a dump command/);
});

t.test('a path consists of its part of one mount, and of the mounts below it', async (t) => {
  const mounts = table('8:1 / / rw', '8:2 /sub /srv rw', '8:3 /wal /srv/db/wal rw', '8:4 / /x rw');
  t.strictSame(listSubtrees(mounts, '1', '/srv/db'), [
    { device: '8:2', root: '/sub/db' },
    { device: '8:3', root: '/wal' },
  ]);
});

t.test('a namespace writes if it has the data at a target that the host lacks', async (t) => {
  const data = [{ device: '8:2', root: '/db' }];
  const at = (...targets: string[]) => table(...targets.map((target) => `8:2 /db ${target} rw`));
  t.ok(mountsForWriting(at('/a', '/c'), data, at('/a', '/b')));
  t.notOk(mountsForWriting(at('/a'), data, at('/a', '/b')));
});
