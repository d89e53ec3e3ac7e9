import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { backupWarnings } from '../../../src/api/core/backup-spec.ts';
import { describeChanges } from '../../../src/features/backup/core/changes.ts';
import { parseReadError } from '../../../src/features/backup/core/read-errors.ts';
import { planReplicas } from '../../../src/features/backup/core/replicas.ts';
import { InPlaceRead } from '../../../src/features/backup/node/in-place.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createFileKinds, describeTree, FILE_TOOLS } from './support/file-kinds.ts';
import { saveSources } from './support/replica.ts';
import { MANIFEST, options, RESTIC, setUp } from './support/repository.ts';
import { buildSwarm, mount, PINNED } from './support/swarm.ts';
import { checkSymlinkSwap } from './support/symlink-swap.ts';

/** Longer than the lag of file timestamps, so that earlier writes do not count as changes. */
const SETTLE_MS = 50;

const describeError = (item: string, error: unknown, during = 'archival') =>
  JSON.stringify({ message_type: 'error', error, during, item });

function createBed(t: Test) {
  const bed = setUp(t);
  const makeDirectory = (name: string) => {
    const path = join(dirname(bed.path), name);
    mkdirSync(path);
    return path;
  };
  const live = { name: 'v', source: bed.source, target: '/photos', isInPlace: true };
  async function restoreLatest() {
    const [backup] = await bed.repository.list();
    if (backup === undefined) throw new Error('the backup is not listed');
    const restored = makeDirectory('restored');
    await bed.repository.extract(backup, restored);
    return { restored, backup, manifest: await bed.repository.readManifest(backup) };
  }
  return { ...bed, live, makeDirectory, restoreLatest };
}

t.test('only the mounts that the label selects are read in place', async (t) => {
  const mounts = [mount('config', '/config'), mount('photos', '/srv/photos')];
  const describe = (value?: string) => {
    const labels = { ...PINNED, ...(value && { 'shoal.backup.in-place': value }) };
    const swarm = buildSwarm({ mounts, labels });
    return {
      flags: planReplicas(swarm, [])[0]?.replica.sources.map(({ isInPlace }) => isInPlace),
      warnings: swarm.services().flatMap(({ spec }) => backupWarnings(spec)),
    };
  };
  t.strictSame(describe(), { flags: [undefined, undefined], warnings: [] });
  t.strictSame(describe('/srv').flags, [undefined, true]);
  t.strictSame(describe('/').flags, [true, true]);
  t.match(describe('/srv').warnings.join(), /^backups read \/srv\/photos in place, so a file/);
  t.strictSame(describe('/srv/photos/2024'), {
    flags: [undefined, undefined],
    warnings: [
      '/srv/photos/2024 in label shoal.backup.in-place matches no mount, unless it is a VOLUME of the image',
    ],
  });
});

t.test('the warning counts the changes, and shows if it names only some', async (t) => {
  t.match(describeChanges({ count: 1, examples: ['/a'] }), /^1 path changed .* in it: \/a$/);
  t.match(describeChanges({ count: 3, examples: ['/a', '/b'] }), /^3 paths .*: \/a, \/b, \.{3}$/);
});

t.test('the errors of old and new versions of restic tell whether a file vanished', async (t) => {
  const parse = (item: string, error: unknown) => parseReadError(describeError(item, error), '/r');
  const unknown = { path: 'v/f', hasVanished: false, cause: undefined };
  t.strictSame(parse('/r/v/f', { Op: 'lstat', Err: 2 }), { ...unknown, hasVanished: true });
  for (const error of [{}, { Err: 5 }, 5]) t.strictSame(parse('v/f', error), unknown);
  t.equal(parse('/rest/f', {})?.path, '/rest/f');
  t.equal(parse('v/f', { message: 'open v/f: no such file or directory' })?.hasVanished, true);
  const cause = 'read v/: no such file or directory: input/output error';
  t.strictSame(parse('v/f', { message: cause }), { ...unknown, cause });
  for (const line of [describeError('v/f', {}, 'scan'), 'Warning', '{"message_type":"exit_error"}'])
    t.equal(parseReadError(line, '/r'), undefined);
});

t.test(
  'a source that is read in place restores as its copy would, beside a copied one',
  { ...options(), skip: skipUnless('root', 'restic', ...FILE_TOOLS) },
  async (t) => {
    const { path, source, live, makeDirectory, restoreLatest } = createBed(t);
    createFileKinds(source);
    const [config, single] = [makeDirectory('config'), join(dirname(path), 'single')];
    writeFileSync(join(config, 'db'), 'rows');
    writeFileSync(single, 'one');
    const expected = describeTree(source);
    await delay(SETTLE_MS);
    const saved = await saveSources(path, [
      live,
      { name: 'c', source: config },
      { name: 's', source: single, isInPlace: true },
    ]);
    const { restored, backup, manifest } = await restoreLatest();
    t.strictSame(readdirSync(restored), ['c', 's', 'v']);
    t.strictSame(describeTree(join(restored, 'v')), expected);
    t.strictSame(describeTree(source), expected, 'the cleanup leaves the live files');
    t.equal(
      readFileSync(join(restored, 'c/db'), 'utf8') + readFileSync(`${restored}/s`),
      'rowsone',
    );
    const bytes = 100_000 + 2 ** 24 + 'end\nsecret\nodd\nrowsone'.length;
    t.strictSame([saved.bytes, backup.bytes], [bytes, bytes], 'a hard link counts once');
    t.strictSame(manifest.changes, { count: 0, examples: [] });
  },
);

t.test('a backup records the files that changed during the read', options(), async (t) => {
  const { path, source, live, wrapRestic, restoreLatest } = createBed(t);
  mkdirSync(join(source, 'old'));
  for (const name of ['old/deleted', 'log']) writeFileSync(join(source, name), 'x');
  await delay(SETTLE_MS);
  wrapRestic(`case "$*" in *part=data*) echo more >>${source}/log; rm ${source}/old/deleted
  touch v/written 2>/dev/null; esac; exec ${RESTIC} "$@"`);
  const success = await saveSources(path, [live]);
  const { manifest } = await restoreLatest();
  t.strictSame(manifest.changes, { count: 2, examples: ['/photos/log', '/photos/old'] });
  t.strictSame(success.changes, manifest.changes);
  t.match(manifest.filled, [{ name: 'v' }]);
  t.strictSame(success.filled, manifest.filled);
  t.notOk(existsSync(join(source, 'written')), 'restic cannot write to the source');
});

t.test('a file may be left out only if it was deleted or replaced', options(), async (t) => {
  const { path, source, live, repository, wrapRestic } = createBed(t);
  const errors = join(dirname(path), 'errors');
  wrapRestic(`case "$*" in *part=data*) ${RESTIC} "$@"; rm ${source}/new; : >${source}/new
  cat ${errors} >&2; exit 3; esac; exec ${RESTIC} "$@"`);
  await delay(SETTLE_MS);
  const save = (...lines: string[]) => {
    writeFileSync(errors, lines.map((line) => `${line}\n`).join(''));
    return saveSources(path, [live]);
  };
  const excused = [
    describeError('v/file', { Err: 2 }),
    describeError('v/gone', {}),
    describeError('v/new', {}),
  ];
  const unreadable = describeError('v/file', { message: 'input/output error' });
  await t.rejects(save(...excused, unreadable), /could not read "v\/file": input\/output error/);
  for (const item of ['v/\ufffd', 'copied/gone'])
    await t.rejects(save(describeError(item, {})), /could not read ".*": check the node's disk/);
  await t.rejects(save(), /could not read some files/);
  t.strictSame(await repository.list(), []);
  await save(...excused);
  t.equal((await repository.list()).length, 1);
});

t.test('only the selected paths of a source are read, and must remain', options(), async (t) => {
  const { source, live, repository, makeDirectory, restoreLatest } = createBed(t);
  mkdirSync(join(source, 'a/uploads'), { recursive: true });
  for (const name of ['a/uploads/photo', 'a/db']) writeFileSync(join(source, name), 'x');
  const root = makeDirectory('root');
  writeFileSync(join(root, 'dump'), 'rows');
  const read = new InPlaceRead([{ ...live, path: source, paths: ['a/uploads'] }]);
  const survey = () => read.survey(new AbortController().signal);
  const saved = await repository.saveLive(
    { swarm: 's', era: 0, run: 1, verify: 'full' },
    { item: 'db.1', method: 'dump', atMs: 1, bytes: 0 },
    await read.attach(root),
    async () => ({ ...(await survey()), manifest: MANIFEST }),
  );
  t.equal(saved.bytes, 1);
  const files = readdirSync((await restoreLatest()).restored, { recursive: true }).sort();
  t.strictSame(files, ['dump', 'v', 'v/a', 'v/a/uploads', 'v/a/uploads/photo']);
  rmSync(join(source, 'a'), { recursive: true });
  await t.rejects(survey(), /\/photos\/a\/uploads was removed during the backup/);
});

t.test('a symlink leads to no file outside the source', options(), async (t) => {
  const { repository, path } = setUp(t);
  await checkSymlinkSwap(t, repository, path);
});
