import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { encodeTar, encodeTarHeader, tarPaddingBytes } from '../../../src/base/tar.js';
import { ArchiveCensus } from '../../../src/features/backup/core/archive-census.js';
import { options, RESTIC, setUp } from './support/repository.js';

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

function count(archive: Buffer, chunkBytes = archive.length) {
  const census = new ArchiveCensus();
  for (let at = 0; at < archive.length; at += chunkBytes)
    census.write(archive.subarray(at, at + chunkBytes));
  return [census.fileBytes, census.listSamples()];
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
    t.strictSame(count(archive, chunkBytes), [1_538, ['/v/empty', '/v/last', '/v/tagged']]);
  t.equal(count(archive.subarray(0, -1))[0], 1_537);
});

t.test('nothing counts after the end of the archive, or a malformed entry', async (t) => {
  const file = entry('f', 'x');
  for (const end of [Buffer.alloc(512), pax('size=many'), pax('size=-512')])
    t.strictSame(count(Buffer.concat([file, end, file, file])), [1, ['/f']]);
  const oversized = entry('pax', '13 size=many\n'.padEnd(2 ** 20 + 1), { 156: 'x' });
  t.strictSame(count(Buffer.concat([oversized, file])), [1, ['/f']], 'is not buffered');
});

t.test('samples are few and small, and their names are complete', async (t) => {
  const archive = Buffer.concat([
    entry('large', 'x'.repeat(2 ** 18 + 1)),
    entry('suffix', '', { 345: 'prefix' }),
    pax('path=long'),
    entry('cut', ''),
    entry('limit', 'x'.repeat(2 ** 18)),
    encodeTar([...'abcdefghi'].map((name) => ({ name, mode: 0, content: Buffer.of(1) }))),
  ]);
  t.strictSame(count(archive), [
    2 ** 19 + 10,
    ['/limit', ...[...'abcdefg'].map((name) => `/${name}`)],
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
