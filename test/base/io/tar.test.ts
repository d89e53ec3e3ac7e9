import { execFileSync } from 'node:child_process';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { inMemory, MalformedTar, packTar, readTar, streamTar } from '../../../src/base/io/tar.ts';
import { decodeTarHeader } from '../../../src/base/tar-header.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { encodeTar, encodeTarHeader } from '../../support/tar.ts';

const fileOf = (name: string, content = name) => ({
  name,
  mode: 0o644,
  content: Buffer.from(content),
});
const LAST = fileOf('last');
/** The size field's octal digits end at 8 GiB. */
const HUGE_BYTES = 2 ** 33 + 512;

function* zeros(bytes: number) {
  const chunk = Buffer.alloc(16 << 20);
  for (let left = bytes; left > 0; left -= chunk.length) yield chunk.subarray(0, left);
}

/** Returns each entry's name, and how many bytes it had. */
async function list(source: Parameters<typeof readTar>[0]): Promise<string[]> {
  const entries: string[] = [];
  for await (const { header, chunks } of readTar(source)) {
    let bytes = 0;
    for await (const chunk of chunks) bytes += chunk.length;
    entries.push(`${header.name} ${bytes}`);
  }
  return entries;
}

function withField(header: Buffer, offset: number, field: string): Buffer {
  header.fill(' ', 148, 156).write(field, offset, 'latin1');
  header.write(header.reduce((sum, byte) => sum + byte, 0).toString(8), 148);
  return header;
}

t.test('GNU tar reads the files, also with long names', { skip: skipUnless('tar') }, async (t) => {
  const names = ['a', 'é', 'x'.repeat(300)];
  const input = await packTar(names.map((name) => fileOf(name)));
  t.equal(execFileSync('tar', ['-xO', ...names], { input, encoding: 'utf8' }), names.join(''));
});

t.test('an entry above 8 GiB is written with a binary size, and read back', async (t) => {
  const write = () =>
    streamTar([
      { name: 'huge', mode: 0o644, bytes: HUGE_BYTES, chunks: zeros(HUGE_BYTES) },
      inMemory(LAST),
    ]);
  const [header] = await write()
    .next()
    .then(({ value }) => [value as Buffer]);
  t.equal(decodeTarHeader(header!)?.bytes, HUGE_BYTES);
  t.strictSame(await list(write()), [`huge ${HUGE_BYTES}`, 'last 4']);
});

t.test("the size of such an entry may be in a pax record, as Go's writer puts it", async (t) => {
  const record = Buffer.from(`19 size=${HUGE_BYTES}\n`);
  const archive = [
    withField(encodeTarHeader('pax', 0o644, record.length), 156, 'x'),
    Buffer.concat([record], 512),
    encodeTarHeader('huge', 0o644, 0),
    ...zeros(HUGE_BYTES),
    encodeTar([LAST]),
  ];
  t.strictSame(await list(archive), [`huge ${HUGE_BYTES}`, 'last 4']);
});

t.test('an entry that nobody reads is skipped', async (t) => {
  const texts = [];
  for await (const { header, chunks } of readTar([encodeTar([fileOf('a', 'x'.repeat(1e6)), LAST])]))
    if (header.name === 'last') texts.push(await text(chunks));
  t.strictSame(texts, ['last']);
});

t.test('damage is told apart from a failure of the source', async (t) => {
  const whole = encodeTar([fileOf('a', 'x'.repeat(999))]);
  const sized = (size: string) =>
    Buffer.concat([withField(encodeTarHeader('a', 0, 1), 124, size), whole]);
  const damaged = [whole.subarray(0, 100), whole.subarray(0, 600), Buffer.alloc(512, 'x')];
  for (const bytes of [...damaged, ...['x', '\x81', '\xff', '-0000001000'].map(sized)])
    t.type(await list([bytes]).catch((error) => error), MalformedTar);
  for (const end of [512, 600, 1536]) {
    const failure = new Error('the source failed');
    async function* fail() {
      yield whole.subarray(0, end);
      throw failure;
    }
    t.equal(await list(fail()).catch((error) => error), failure);
    const written = streamTar([
      { name: 'a', mode: 0o644, bytes: 1536, chunks: fail() },
      inMemory(LAST),
    ]);
    t.equal(await list(written).catch((error) => error), failure);
  }
});

t.test('a reader that stops early closes the source', async (t) => {
  const { promise, resolve } = Promise.withResolvers<void>();
  function* endless() {
    try {
      yield* zeros(Number.POSITIVE_INFINITY);
    } finally {
      resolve();
    }
  }
  const file = { name: 'a', mode: 0o644, bytes: 2 ** 50, chunks: endless() };
  for await (const _ of readTar(streamTar([file]))) break;
  await t.resolves(promise);
});
