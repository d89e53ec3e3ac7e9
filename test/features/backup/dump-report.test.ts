import { mkdirSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { formatInventory } from '../../../src/features/backup/cli/inventory.ts';
import { listDumpWarnings } from '../../../src/features/backup/core/dump-warnings.ts';
import { listMounts } from '../../../src/features/backup/core/inventory.ts';
import { planReplicas } from '../../../src/features/backup/core/replicas.ts';
import { keepCopiedPaths, reportDump } from '../../../src/features/backup/node/dump-report.ts';
import { replicaSchema } from '../../../src/features/backup/wire/manifest.ts';
import { replicaResponse } from '../../../src/features/backup/wire/requests.ts';
import type { DumpReport } from '../../../src/model/backup/state.ts';
import type { Mount } from '../../../src/model/service-model.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { buildSwarm, mount, PINNED, savedItem } from './support/swarm.ts';

const MIB = 2 ** 20;
const { signal } = new AbortController();

const withFiles = (files: string, mounts: Mount[], more = {}) => ({
  labels: { ...PINNED, 'shoal.backup.dump': 'dump', 'shoal.backup.files': files, ...more },
  mounts,
});
const report = (more: Partial<DumpReport>): DumpReport => ({
  bytes: MIB,
  copied: [],
  replacedBytes: 0,
  serverBytes: 0,
  largest: ['/d/git'],
  ...more,
});
const dumped = (dump: DumpReport | undefined, item = 'db.1') =>
  savedItem(item, ['data'], { method: 'dump', dump });

function createTree(files: Record<string, number>): string {
  const root = makeTempDir('shoal-dump-');
  for (const [path, bytes] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), Buffer.alloc(bytes, 1));
  }
  return root;
}

t.test('a listed path belongs to the innermost writable mount that contains it', async (t) => {
  const plan = (files: string, mounts = [mount('data')], more = {}) =>
    planReplicas(buildSwarm(withFiles(files, mounts, more)), [])[0]?.replica.sources.map(
      ({ source, isCopied, paths }) => `${source}=${isCopied ? 'all' : (paths ?? 'none')}`,
    );
  t.strictSame(plan('/d/git/,/d//a/./b,/d/git/x,/d/git,/d/gitea'), ['data=git,a/b,gitea']);
  t.strictSame(plan('/d/git,/d'), ['data=all']);
  t.strictSame(plan('/d/git/..'), ['data=all']);
  t.strictSame(plan('/dx/git,/d/../etc'), ['data=none']);
  t.strictSame(plan('/d/git', [mount('data', '/d/', { volume: { subpath: 'app' } })]), [
    'data=app/git',
  ]);
  t.strictSame(plan('/d/a,/e/b', [mount('data'), mount('data', '/e')]), ['data=a,b']);
  const nested = (more: Partial<Mount> = {}) => [mount('data'), mount('in', '/d/in', more)];
  t.strictSame(plan('/d/in/x', nested()), ['data=none', 'in=x']);
  t.strictSame(plan('/d/in/x', nested({ readOnly: true })), ['data=none', 'in=none']);
  t.strictSame(plan('/d/in/x', nested({ type: 'tmpfs' })), ['data=none']);
  t.strictSame(plan('/d/in/x', nested(), { 'shoal.backup.exclude': '/d/in' }), ['data=none']);
});

t.test('a path in a request or a manifest cannot leave its source', async (t) => {
  const isValid = (path: string) =>
    replicaSchema.shape.sources.safeParse([{ name: 'v', source: 'v', paths: [path] }]).success;
  t.strictSame(['a', 'a/..b', '', '/a', 'a/../..', '.'].filter(isValid), ['a', 'a/..b']);
});

t.test('a path counts as copied unless it is missing or has a symbolic link', async (t) => {
  const root = createTree({ 'v/git/a': 1, 'v/conf/app.ini': 1 });
  symlinkSync('git', join(root, 'v/link'));
  const paths = ['git', 'conf/app.ini', 'missing', 'link', 'link/a'];
  t.strictSame(
    await keepCopiedPaths(root, [
      { name: 'v', source: 'v', paths },
      { name: 'w', source: 'w', paths },
    ]),
    [
      { name: 'v', source: 'v', paths: ['git', 'conf/app.ini'] },
      { name: 'w', source: 'w' },
    ],
  );
});

t.test('the report measures only the files that no copy has', async (t) => {
  const root = createTree({
    'v/pg/PG_VERSION': 3,
    'v/pg/base/1': 500,
    'v/git/a/b': 900,
    'v/app.ini': 20,
    'v/log': 1,
    'v/up/saved': 7_000,
    'v/inner/saved': 7_000,
    'v/sparse': 0,
    'outside/file': 7_000,
  });
  truncateSync(join(root, 'v/sparse'), 100 * MIB);
  symlinkSync('../outside', join(root, 'v/link'));
  symlinkSync('v', join(root, 'bind'));
  const sources = [
    { name: 'v', source: 'v', target: '/d', paths: ['up'], path: join(root, 'bind') },
    { name: 'inner', source: '/inner', isCopied: true, path: join(root, 'bind/inner/') },
    { name: 'gone', source: 'gone', path: undefined },
  ];
  t.strictSame(await reportDump(5, sources, signal), {
    bytes: 5,
    copied: ['v/up', 'inner'],
    replacedBytes: 1_424,
    serverBytes: 503,
    largest: ['/d/git', '/d/pg', '/d/app.ini'],
  });
});

t.test('a report always fits the limits that the leader enforces', async (t) => {
  const paths = ['x'.repeat(600), ...Array.from({ length: 200 }, (_, i) => `p${i}`)];
  const dump = await reportDump(1, [{ name: 'v', source: 'v', paths, path: undefined }], signal);
  const isValid = (dump: DumpReport) =>
    replicaResponse.safeParse({ id: 'b', atMs: 0, method: 'dump', bytes: 1, dump }).success;
  t.ok(isValid(dump));
  t.notOk(isValid({ ...dump, copied: paths.slice(1) }));
  t.notOk(isValid({ ...dump, largest: paths.slice(0, 1) }));
});

t.test('a dump is doubted if it is only a header, or tiny beside its data', async (t) => {
  for (const [name, bytes, replacedMib, serverMib, isDoubted] of [
    ['the wrong database of PostgreSQL', 698, 40, 40, true],
    ['a header, and hardly any files', 698, 15, 0, false],
    ['a few rows in a server with its logs', 2_049, 1_100, 1_100, false],
    ['a few rows of a large server', MIB, 3_000, 3_000, true],
    ['SQLite beside repositories', MIB, 51, 0, true],
    ['a database with many indexes', MIB, 50, 0, false],
    ['a small SQLite with its log', 5_000, 15, 0, false],
    ['uploads beside a server', MIB, 400, 300, true],
  ] as const) {
    const dump = report({ bytes, replacedBytes: replacedMib * MIB, serverBytes: serverMib * MIB });
    t.equal(listDumpWarnings([], dumped(dump).success).length, isDoubted ? 1 : 0, name);
  }
  t.strictSame(
    listDumpWarnings([], dumped(report({ bytes: 698, replacedBytes: 40 * MIB })).success),
    [
      'the dump has only 698 B, but replaces 40 MiB of files, mostly /d/git: check that it has every database, and list other files in the label shoal.backup.files',
    ],
  );
});

t.test('a listed path that the last dump lacks is named', async (t) => {
  const sources = [{ name: 'data', source: 'data', paths: ['git', 'a/b'] }];
  const warn = (copied: string[]) => listDumpWarnings(sources, dumped(report({ copied })).success);
  for (const copied of [['data/git', 'data/a/b'], ['data/git', 'data/a'], ['data']])
    t.strictSame(warn(copied), []);
  t.match(warn(['data/gi', 'data/a/b']), [
    /^the last backup lacks data\/git from .* each path exists/,
  ]);
  t.match(listDumpWarnings(sources, dumped(undefined).success), [
    /data\/git, data\/a\/b .*: run 'shoal backup run'/,
  ]);
  t.strictSame(listDumpWarnings(sources, savedItem('db.1', ['data']).success), []);
  t.strictSame(listDumpWarnings(sources, undefined), []);
});

t.test('the inventory shows what was copied, whatever the labels say now', async (t) => {
  const list = (...copied: string[][]) => {
    const nodes = copied.map((_, at) => `n${at}`);
    const swarm = buildSwarm({ ...withFiles('/d', [mount('data')]), nodes });
    const items = copied.map((one, at) => dumped(report({ copied: one }), `db.${at + 1}`));
    const mounts = listMounts(swarm, planReplicas(swarm, items), items);
    return formatInventory({ mounts, items: [] }).trim().split(/ {2,}/).at(-1);
  };
  t.equal(list(['data']), 'saved in db.1');
  t.equal(list(['data2/x']), 'replaced by the dump of db.1: its files are not saved');
  t.equal(
    list(['data/git', 'data/up'], ['data/up'], ['data']),
    'replaced by the dump of db.1, db.2: no files are saved except up',
  );
  const items = [{ item: 'db.1', run: 1, isOverdue: false, warnings: ['small\n'] }];
  t.equal(formatInventory({ items, mounts: [] }), 'warning: db.1: small\\x0a\n');
});
