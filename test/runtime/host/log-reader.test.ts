import { appendFileSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { LogRange, LogRecord } from '../../../src/runtime/core/runtime.ts';
import { type LogSource, readLogs } from '../../../src/runtime/host/io/log-reader.ts';
import { parseLogRecord } from '../../../src/runtime/host/wire/log-record.ts';
import { itemsOf } from '../../support/blocks.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { fc } from '../../support/properties.ts';

const never = new AbortController().signal;
const START_MS = Date.UTC(2026, 1, 28, 23, 59, 59);

interface Line {
  readonly stream: 'stdout' | 'stderr';
  readonly atMs: number;
  readonly isWhole: boolean;
  readonly text: Uint8Array;
}

const line = fc.record({
  stream: fc.constantFrom<'stdout' | 'stderr'>('stdout', 'stderr'),
  stepMs: fc.nat(3000),
  isWhole: fc.boolean(),
  // Some lines have the maximum length, so that they span two chunks.
  text: fc.oneof(
    { weight: 9, arbitrary: fc.uint8Array({ maxLength: 40 }) },
    { weight: 1, arbitrary: fc.uint8Array({ minLength: 16_000, maxLength: 16_384 }) },
  ),
});

const log = fc
  .array(fc.array(line, { maxLength: 25 }), { minLength: 1, maxLength: 4 })
  .map((files) => {
    let atMs = START_MS;
    return files.map((lines) =>
      lines.map(({ stream, stepMs, isWhole, text }): Line => {
        atMs += stepMs;
        return { stream, atMs, isWhole, text: text.map((byte) => (byte === 10 ? 11 : byte)) };
      }),
    );
  });

const encode = ({ stream, atMs, isWhole, text }: Line) => {
  const stamp = `${new Date(atMs).toISOString().slice(0, -1)}000000Z`;
  return Buffer.concat([
    Buffer.from(`${stamp} ${stream} ${isWhole ? 'F' : 'P'} `),
    text,
    Buffer.from('\n'),
  ]);
};

const expected = ({ stream, atMs, isWhole, text }: Line) => ({
  stream,
  atNs: BigInt(atMs) * 1_000_000n,
  data: Buffer.concat([text, Buffer.from(isWhole ? '\n' : '')]).toString('hex'),
});

const seen = ({ stream, atNs, data }: LogRecord) => ({
  stream,
  atNs,
  data: Buffer.from(data).toString('hex'),
});

/** A task's folder with log files written by the test. */
class Source implements LogSource {
  readonly folder: { readonly logPath: string };
  exit: object | undefined;
  readonly isClosed = false;
  readonly #listeners = new Set<() => void>();

  constructor(t: { teardown(work: () => void): unknown }) {
    this.folder = { logPath: makeTempDir('shl-log-') };
    t.teardown(() => rmSync(this.folder.logPath, { recursive: true, force: true }));
  }

  file(number: number): string {
    return join(this.folder.logPath, `log.${number}`);
  }

  write(first: number, files: readonly (readonly Line[])[]): void {
    files.forEach((lines, i) => {
      writeFileSync(this.file(first + i), Buffer.concat(lines.map(encode)));
    });
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  end(): void {
    this.exit = {};
    for (const listener of this.#listeners) listener();
  }
}

async function read(source: Source, query: Partial<LogRange> = {}) {
  const records = [];
  const whole = { stdout: true, stderr: true, follow: false, ...query };
  for await (const record of itemsOf(readLogs(source, whole, never))) records.push(seen(record));
  return records;
}

const property = async (t: Test, check: (source: Source, files: Line[][]) => Promise<void>) => {
  await fc.assert(
    fc.property(log, fc.integer({ min: 1, max: 50 }), async (files, first) => {
      const cleanups: (() => void)[] = [];
      const source = new Source({ teardown: (work) => cleanups.push(work) });
      try {
        source.write(first, files);
        await check(source, files);
      } finally {
        for (const work of cleanups) work();
      }
    }),
    { numRuns: 40 },
  );
  t.pass('holds');
};

t.test('a time skips most of a large log, also if the clock was set back', async (t) => {
  const source = new Source(t);
  const text = Buffer.alloc(200, 'x');
  const fill = (fromMs: number) =>
    Array.from(
      { length: 10_000 },
      (_, i): Line => ({ stream: 'stdout', atMs: fromMs + i, isWhole: true, text }),
    );
  const files = [fill(START_MS), fill(START_MS + 10_000), fill(START_MS + 20_000)];
  const check = async (sinceMs: number, tail?: number) => {
    const query = { stdout: true, stderr: true, follow: false, sinceMs, ...(tail && { tail }) };
    const blocks = await Array.fromAsync(readLogs(source, query, never));
    const wanted = files
      .flat()
      .filter(({ atMs }) => atMs >= sinceMs)
      .slice(-(tail ?? Infinity));
    t.equal(
      blocks
        .flat()
        .map(({ atNs }) => atNs / 1_000_000n)
        .join(),
      wanted.map(({ atMs }) => atMs).join(),
    );
    return blocks.length;
  };
  source.write(1, files);
  const all = await check(START_MS);
  for (const ms of [9_999, 10_000, 15_000]) await check(START_MS + ms);
  for (const tail of [undefined, 3, 100])
    t.ok((await check(START_MS + 29_990, tail)) < all / 10, 'blocks read');
  files.push(fill(START_MS - 50_000));
  source.write(1, files);
  await check(START_MS + 25_000);
});

t.test('property: reads the records of all files in order', async (t) => {
  await property(t, async (source, files) => {
    t.strictSame(await read(source), files.flat().map(expected));
  });
});

t.test('property: `tail` selects the last records, also of one stream', async (t) => {
  await property(t, async (source, files) => {
    const all = files.flat();
    for (const tail of [0, 1, 2, 7, 30, 1000]) {
      const want = tail === 0 ? [] : all.slice(-tail).map(expected);
      t.strictSame(await read(source, { tail }), want, `tail ${tail}`);
      const errors = all.filter(({ stream }) => stream === 'stderr');
      const wantErrors = tail === 0 ? [] : errors.slice(-tail).map(expected);
      t.strictSame(await read(source, { tail, stdout: false }), wantErrors);
    }
  });
});

t.test('property: `since` and `until` select records by time', async (t) => {
  await property(t, async (source, files) => {
    const all = files.flat();
    const middle = all[Math.floor(all.length / 2)]?.atMs ?? START_MS;
    const since = all.filter(({ atMs }) => atMs >= middle).map(expected);
    t.strictSame(await read(source, { sinceMs: middle }), since);
    const until = all.filter(({ atMs }) => atMs <= middle).map(expected);
    t.strictSame(await read(source, { untilMs: middle }), until);
  });
});

t.test('property: skips torn and malformed lines only', async (t) => {
  await property(t, async (source, files) => {
    const all = files.flat();
    // Truncate the last record, as in a crash of the host.
    const end = files.at(-1)?.at(-1);
    if (end === undefined) return;
    const names = readdirSync(source.folder.logPath);
    const path = join(source.folder.logPath, names.sort(byNumber).at(-1) ?? '');
    const size = Buffer.concat((files.at(-1) ?? []).map(encode)).length;
    truncateSync(path, size - 1);
    t.strictSame(await read(source), all.slice(0, -1).map(expected));
    appendFileSync(path, '\nno record at all\n');
    t.strictSame(await read(source), all.map(expected), 'the record is complete now');
  });
});

const byNumber = (a: string, b: string) => Number(a.slice(4)) - Number(b.slice(4));

t.test('follows a log that is written in parts and rotated', async (t) => {
  const source = new Source(t);
  const lines = Array.from(
    { length: 300 },
    (_, i): Line => ({
      stream: i % 3 === 0 ? 'stderr' : 'stdout',
      atMs: START_MS + i,
      isWhole: true,
      text: Buffer.from(`line ${i} ${'x'.repeat(i)}`),
    }),
  );
  source.write(1, [[]]);
  const records = read(source, { follow: true });
  let file = 1;
  for (const [i, item] of lines.entries()) {
    const bytes = encode(item);
    // Two writes, between which the reader may read.
    const half = Math.floor(bytes.length / 2);
    appendFileSync(source.file(file), bytes.subarray(0, half));
    if (i % 7 === 0) await new Promise((resolve) => setImmediate(resolve));
    appendFileSync(source.file(file), bytes.subarray(half));
    if (i % 50 === 49) {
      file++;
      writeFileSync(source.file(file), '');
    }
  }
  source.end();
  t.strictSame(await records, lines.map(expected));
});

t.test('continues with the oldest remaining file after a rotation', async (t) => {
  const source = new Source(t);
  const item = (n: number): Line => ({
    stream: 'stdout',
    atMs: START_MS + n,
    isWhole: true,
    text: Buffer.from(`${n}`),
  });
  source.write(1, [[item(1)], [item(2)], [item(3)]]);
  const reader = itemsOf(readLogs(source, { stdout: true, stderr: true, follow: true }, never));
  t.equal((await reader.next()).value?.data.toString(), '1\n');
  rmSync(source.file(2));
  t.equal((await reader.next()).value?.data.toString(), '3\n');
  source.end();
  t.match(await reader.next(), { done: true });
});

t.test('tail does not count a line that is still being written', async (t) => {
  const source = new Source(t);
  const header = '2026-11-27T01:59:00.123456789Z stdout F';
  writeFileSync(
    source.file(1),
    ['a\n', 'b\n', 'c\n', 'd'].map((text) => `${header} ${text}`).join(''),
  );
  const query = { stdout: true, stderr: true, follow: false, tail: 2 };
  let text = '';
  for await (const { data } of itemsOf(readLogs(source, query, never))) text += data;
  t.equal(text, 'b\nc\n');
});

t.test('parses a record', async (t) => {
  const cases: readonly (readonly [string, string, bigint | undefined])[] = [
    ['the epoch', '1970-01-01T00:00:00.000000000Z stdout F a', 0n],
    ['a leap day', '2024-02-29T12:00:00.000000001Z stderr P b', 1_709_208_000_000_000_001n],
    ['the end of a year', '2026-12-31T23:59:59.999999999Z stdout F ', 1_798_761_599_999_999_999n],
    ['unknown stream', '2026-12-31T23:59:59.999999999Z stdxxx F a', undefined],
    ['short fraction', '2026-12-31T23:59:59.99Z stdout F abcdefgh', undefined],
    ['empty line', '', undefined],
  ];
  for (const [name, bytes, want] of cases) {
    t.equal(parseLogRecord(Buffer.from(`${bytes}\n`))?.atNs, want, name);
  }
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 100 }), (bytes) => {
      parseLogRecord(Buffer.from(bytes));
      return true;
    }),
  );
});
