import t from 'tap';
import { SegmentPool } from '../../../../../src/control/raft/io/storage/wal-segment.ts';
import { MemoryFiles } from '../../../../support/memory-files.ts';

async function failPreallocation(code: string) {
  const files = new MemoryFiles();
  await files.makeFolder('/wal');
  const pool = new SegmentPool('/wal', files, 4096, undefined);
  files.fault = (operation) =>
    operation === 'write' ? Object.assign(new Error(code), { code }) : undefined;
  await pool.prepare(1);
  files.fault = undefined;
  return { files, pool };
}

t.test('preallocation recovers from a full disk', async (t) => {
  const { files, pool } = await failPreallocation('ENOSPC');
  t.equal(await pool.take(), undefined);
  t.strictSame(files.paths(), []);
  await pool.prepare(1);
  t.has(await pool.take(), { sequence: 1, sizeBytes: 4096 });
});

t.test('an I/O error in the background reaches the writer, and is permanent', async (t) => {
  const { files, pool } = await failPreallocation('EIO');
  await t.rejects(pool.take(), { code: 'EIO' });
  t.strictSame(files.paths(), []);
  await pool.prepare(1);
  await t.rejects(pool.take(), { code: 'EIO' });
});
