import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import {
  type DiskUse,
  describeShortage,
  findShortage,
} from '../../../src/health/problems/core/filesystems.ts';
import { listPlaces, measureUsage } from '../../../src/health/problems/node/disk-usage.ts';
import { findLocalDevice, parseMountTable } from '../../../src/health/problems/wire/mount-table.ts';
import { temporaryFolder } from '../../api/harness.ts';
import { fc } from '../../support/properties.ts';

const GIB = 2 ** 30;
const diskOf = (freeGib: number, totalGib: number, freeInodes = 0, totalInodes = 0) => ({
  path: '/d',
  freeBytes: freeGib * GIB,
  totalBytes: totalGib * GIB,
  freeInodes,
  totalInodes,
});

t.test('the severity depends on the share, the amount and the use', async (t) => {
  const cases: [DiskUse, Parameters<typeof diskOf>, onHost: string, inLab: string][] = [
    ['engine', [8, 40], '', ''],
    ['engine', [40, 4000], '', ''],
    ['engine', [5, 40], 'note bytes', ''],
    ['data', [3, 100], 'warning bytes', ''],
    ['engine', [0.5, 8], 'warning bytes', 'warning bytes'],
    ['engine', [0.05, 40], 'failure bytes', 'failure bytes'],
    ['engine', [20, 40, 1e5, 1e6], 'note inodes', ''],
    ['engine', [5, 40, 9, 1e6], 'failure inodes', 'failure inodes'],
    ['run', [0.04, 0.05], '', ''],
    ['data', [0.04, 0.05], 'failure bytes', 'failure bytes'],
    ['mount', [0.5, 100], 'note bytes', 'note bytes'],
    ['mount', [0, 100], 'warning bytes', 'warning bytes'],
    ['mount', [0, 0], '', ''],
  ];
  for (const [use, sizes, ...expected] of cases) {
    const found = [false, true].map((isInLab) => findShortage(diskOf(...sizes), use, isInLab));
    t.strictSame(
      found.map((one) => Object.values(one ?? {}).join(' ')),
      expected,
      `${use} ${sizes}`,
    );
  }
});

t.test('the largest consumer is named, but not blamed for other files', async (t) => {
  const describe = (gib: number) =>
    describeShortage(diskOf(1, 40), { severity: 'warning', resource: 'bytes' }, [
      { type: 'volume', owner: 'db', amount: GIB },
      { type: 'logs', owner: 'service web', amount: gib * GIB },
    ]);
  t.match(describe(30), {
    text: /is the log output of service web \(30 GiB\)$/,
    remedy: /max-size/,
  });
  t.match(describe(2), { text: /other files take 36 GiB$/, remedy: /largest directories/ });
});

t.test('bytes and inodes are counted once, for the innermost consumer', async (t) => {
  const dataDir = temporaryFolder(t);
  for (const [name, files, bytes] of [
    ['big one', 1, 500_000],
    ['many', 30, 0],
  ] as const) {
    const folder = join(dataDir, 'host/volumes', name, '_data');
    mkdirSync(folder, { recursive: true });
    for (let at = 0; at < files; at++) writeFileSync(join(folder, `${at}`), Buffer.alloc(bytes, 1));
  }
  const places = (await listPlaces(dataDir, undefined, [])).filter(({ path }) =>
    path.startsWith(dataDir),
  );
  for (const [resource, owner] of [
    ['bytes', 'big one'],
    ['inodes', 'many'],
  ] as const) {
    const [largest] = (await measureUsage(places, resource)).sort((a, b) => b.amount - a.amount);
    t.has(largest, { type: 'volume', owner });
  }
});

t.test('remote and read-only filesystems are left out', async (t) => {
  const table = `1 0 8:1 / / ro shared:1 - ext4 /dev/a rw
2 1 0:7 / /my\\040disk rw - autofs systemd-1 rw
3 2 8:2 / /my\\040disk rw shared:2 master:1 - xfs /dev/b rw,noquota
4 1 0:9 / /nas rw - nfs4 nas:/ rw
5 1 7:0 / /snap ro - squashfs /dev/loop0 ro`;
  const paths = ['/my disk', '/my disk/a', '/nasty', '/nas/a', '/snap'];
  t.strictSame(
    paths.map((path) => findLocalDevice(parseMountTable(table), path)),
    ['8:2', '8:2', '8:1', undefined, undefined],
  );
  const survivesDamage = fc.property(fc.nat(table.length), fc.string(), (at, text) =>
    parseMountTable(table.slice(0, at) + text).every(({ prefix }) => prefix.endsWith('/')),
  );
  await t.resolves(fc.assert(survivesDamage));
});
