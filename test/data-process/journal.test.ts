import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { Journal } from '../../src/data-process/journal.ts';
import { type DataRowChange, Rows } from '../../src/data-process/rows.ts';
import { createMemoryFile } from '../../src/dataplane/io/index.ts';
import { fuzzRuns } from '../support/fuzz.ts';

const textOf = (rows: Rows | undefined) => JSON.stringify([...(rows?.of('records') ?? [])].sort());

t.test('a writer that is killed within any write leaves the rows before or after it', async (t) => {
  const { writeSync } = fs;
  t.teardown(() => Object.assign(fs, { writeSync }) && syncBuiltinESMExports());
  let bytesMax = 0;
  for (let seed = 1; seed <= fuzzRuns(30); seed++) {
    const prng = new Prng(seed);
    const files = [createMemoryFile('a'), createMemoryFile('b')] as const;
    const [journal, rows] = [new Journal(files), new Rows()];
    journal.write([], rows);
    const cut = (fd: number, bytes: Buffer, at: number, length: number, position: number) => {
      if (!files.includes(fd)) return writeSync(fd, bytes, at, length, position);
      if (prng.chance(0.01)) throw new Error('killed');
      return writeSync(fd, bytes, at, 1 + (prng.nextBelow(length * 2) % length), position);
    };
    Object.assign(fs, { writeSync: cut });
    syncBuiltinESMExports();
    for (let isAlive = true; isAlive;) {
      const before = textOf(rows);
      const row = prng.chance(0.3) ? undefined : '\né'.repeat(prng.nextBelow(8000));
      const change: DataRowChange = { table: 'records', key: String(prng.nextBelow(4)), row };
      rows.apply(change);
      try {
        journal.write([change], rows);
      } catch {
        isAlive = false;
      }
      const read = textOf(new Journal(files).read());
      if (read !== textOf(rows) && (isAlive || read !== before)) t.fail(`seed ${seed}`);
      bytesMax = Math.max(bytesMax, ...files.map((fd) => fs.fstatSync(fd).size));
    }
    Object.assign(fs, { writeSync });
    syncBuiltinESMExports();
    for (const fd of files) fs.closeSync(fd);
  }
  t.ok(bytesMax > 64_000 && bytesMax < 400_000, 'the files do not grow with the changes');
});
