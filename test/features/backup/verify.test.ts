import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { tarPaddingBytes } from '../../../src/base/tar-header.ts';
import { formatEvidence } from '../../../src/features/backup/cli/evidence.ts';
import { ListingCensus } from '../../../src/features/backup/core/listing-census.ts';
import { takeCensus } from '../../../src/features/backup/restic/archive-census.ts';
import { encodeTar, encodeTarHeader } from '../../support/tar.ts';
import { options, RESTIC, setUp } from './support/repository.ts';

function entry(name: string, content: string, patches: Record<number, string> = {}): Buffer {
  const head = encodeTarHeader(name, 0o600, content.length).fill(' ', 148, 156);
  for (const [offset, text] of Object.entries(patches)) head.write(text, Number(offset));
  const checksum = head.reduce((sum, byte) => sum + byte, 0);
  head.write(`${checksum.toString(8).padStart(6, '0')}\0`, 148);
  return Buffer.concat([head, Buffer.from(content), Buffer.alloc(tarPaddingBytes(content.length))]);
}

/** Each record must have 6 to 95 characters. */
const pax = (...records: string[]) =>
  entry('pax', records.map((one) => `${one.length + 4} ${one}\n`).join(''), { 156: 'x' });

async function count(archive: Buffer, chunkBytes = archive.length) {
  const { fileBytes, samples } = await takeCensus(async (write) => {
    for (let at = 0; at < archive.length; at += chunkBytes) {
      write(archive.subarray(at, at + chunkBytes));
      await setImmediate();
    }
  });
  return [fileBytes, samples];
}

t.test('the census sums complete files, however the stream is split', async (t) => {
  const archive = Buffer.concat([
    entry('v/', '', { 156: '5' }),
    entry('v/empty', ''),
    pax('SCHILY.xattr.user.a=\n12 size=999'),
    entry('v/tagged', 'x'.repeat(513)),
    pax('size=1024'),
    entry('v/huge*', ''),
    Buffer.alloc(1024, 1),
    pax('mtime=1.5'),
    entry('v/last', 'x'),
  ]);
  for (const chunkBytes of [1, 511, 512, archive.length])
    t.strictSame(await count(archive, chunkBytes), [1_538, ['/v/empty', '/v/last', '/v/tagged']]);
  t.equal((await count(archive.subarray(0, -512)))[0], 1_537);
});

t.test('nothing counts after a malformed entry', async (t) => {
  const file = entry('f', 'x');
  for (const end of [Buffer.alloc(512, 1), pax('size=many'), pax('size=-512')])
    t.strictSame(await count(Buffer.concat([file, end, file, file])), [1, ['/f']]);
  await t.rejects(
    takeCensus(() => Promise.reject(new Error('restic failed'))),
    /restic failed/,
  );
});

t.test('samples are few and small, and their names are complete', async (t) => {
  const archive = Buffer.concat([
    entry('large', 'x'.repeat(2 ** 18 + 1)),
    entry('suffix', '', { 345: 'prefix' }),
    pax('path=long*'),
    entry('cut', ''),
    entry('limit', 'x'.repeat(2 ** 18)),
    encodeTar([...'abcdefghi'].map((name) => ({ name, mode: 0, content: Buffer.of(1) }))),
  ]);
  t.strictSame(await count(archive), [
    2 ** 19 + 10,
    ['/prefix/suffix', '/limit', ...[...'abcdef'].map((name) => `/${name}`)],
  ]);
});

for (const [name, error] of [
  ['a', /only 0 of the 50000 saved bytes could be read back/],
  ['z', /restic cannot restore \/z/],
] as const)
  t.test(`a backup that reuses the damaged directory ${name} is not good`, options(), async (t) => {
    const { repository, save, path, source } = setUp(t);
    const content = readFileSync(join(source, 'file'));
    rmSync(join(source, 'file'));
    mkdirSync(join(source, name, 'empty'), { recursive: true });
    await save('sample');
    const before = await repository.list();
    for (const pack of readdirSync(join(path, 'data'), { recursive: true, encoding: 'utf8' })) {
      const file = join(path, 'data', pack);
      if (pack.length > 64) writeFileSync(file, readFileSync(file).fill(0));
    }
    writeFileSync(join(source, 'file'), content);
    await t.rejects(save(), error);
    await t.rejects(save('rotate'), /restic ls failed/);
    t.strictSame(await repository.list(), before);
  });

t.test('verification restores a sample, and reads the manifest', options(), async (t) => {
  const { save, path, wrapRestic } = setUp(t);
  wrapRestic(`case "$*" in *' restore '*) ${RESTIC} "$@" && ls >"$RESTIC_REPOSITORY/restored"; exit;;
*manifest.json) echo 'Fatal: unreadable' >&2; exit 1; esac
exec ${RESTIC} "$@"`);
  await t.rejects(save(), /restic dump failed: Fatal: unreadable/);
  t.equal(readFileSync(join(path, 'restored'), 'utf8'), 'file\n');
});

t.test('a listing gives its newest small files, or else its smallest large one', async (t) => {
  const pick = (...files: (readonly [path: string, size: number])[]) => {
    const census = new ListingCensus();
    for (const line of ['', 'null', '{"type":"dir","path":"/d","size":9,"mtime":""}'])
      census.addLine(line);
    for (const [at, [path, size]] of files.entries())
      census.addLine(JSON.stringify({ type: 'file', path, size, mtime: new Date(at) }));
    return [census.fileBytes, census.listSamples().join('')];
  };
  const MIB = 2 ** 20;
  t.strictSame(pick(...[...'abcdefghi'].map((name) => [name, 1] as const), ['z', MIB]), [
    MIB + 9,
    'ihgfedcb',
  ]);
  t.strictSame(pick(['a', 3 * MIB], ['b', MIB], ['c', 2 * MIB], ['empty', 0]), [6 * MIB, 'b']);
  t.strictSame(pick(['a', 17 * MIB]), [17 * MIB, '']);
  for (const name of ['*', 'a?', '[', '\\', '\n', '\ufffd', 'x'.repeat(513)])
    t.strictSame(pick([name, 1]), [1, '']);
});

t.test('each mode reports what it has read back', options(), async (t) => {
  const { save, source } = setUp(t);
  writeFileSync(join(source, 'large'), Buffer.alloc(1_000_000));
  for (const name of [' ü, "$HOME" ', '!a]']) writeFileSync(join(source, name), 'x');
  t.strictSame((await save('rotate')).readBack, { bytes: 50_002, skippedBytes: 1_000_000 });
  t.strictSame((await save('full')).readBack, { bytes: 1_050_002, skippedBytes: 0 });
  t.equal((await save('sample')).readBack, undefined);
});

t.test('a backup whose rehearsal fails is not good', options(), async (t) => {
  const { save, repository, wrapRestic } = setUp(t);
  for (const [command, script, error] of [
    ['restore', "echo 'Fatal: broken' >&2; exit 1", /restic restore failed: Fatal: broken/],
    ['restore', 'exit 0', /did not restore \/file/],
    ['ls', 'exit 0', /lists 0 of the 50000 saved bytes/],
  ] as const) {
    wrapRestic(`case "$*" in *' ${command} '*) ${script}; esac; exec ${RESTIC} "$@"`);
    await t.rejects(save('rotate'), error);
  }
  t.strictSame(await repository.list(), []);
});

t.test('the evidence names what was verified, and what was skipped', async (t) => {
  const format = (more: object, state = {}) => {
    const success = { id: 'b', atMs: 0, method: 'files', bytes: 9, ...more } as const;
    return formatEvidence([{ item: 'db.1', run: 1, isOverdue: false, success, ...state }]);
  };
  const readBack = { bytes: 9, skippedBytes: 0 };
  t.match(format({}), /^b +db\.1 +the upload +no record that it was read back$/m);
  t.match(format({ readBack }), /all data read back +-$/m);
  t.match(format({ readBack, method: 'dump' }), /all data read back +dump not loaded/);
  t.match(
    format({ readBack: { bytes: 2, skippedBytes: 7 } }),
    /restore rehearsed: all directories, 2B of data +7B not read back$/m,
  );
  t.equal(format({ readBack }, { failure: { error: 'failed', sinceMs: 0 } }), '');
});
