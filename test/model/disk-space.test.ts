import t from 'tap';
import { findReserveBreach } from '../../src/model/disk-space.ts';

const GIB = 2 ** 30;

t.test('each writer may fill a disk exactly up to its reserve', async (t) => {
  for (const [writer, totalGib, reserveGib] of [
    ['copy', 10, 1],
    ['copy', 1000, 4],
    ['blob', 10, 1],
    ['blob', 1000, 2],
    ['volume', 1000, 0],
  ] as const) {
    const disk = {
      path: '/',
      totalBytes: totalGib * GIB,
      freeBytes: 5 * GIB,
      totalInodes: 100,
      freeInodes: 5,
    };
    const usableBytes = (5 - reserveGib) * GIB;
    t.equal(findReserveBreach(disk, writer, usableBytes), undefined);
    t.equal(findReserveBreach(disk, writer, usableBytes + 1), 'bytes');
    t.equal(
      findReserveBreach({ ...disk, freeInodes: 4 }, writer),
      writer === 'copy' ? 'inodes' : undefined,
    );
  }
});
