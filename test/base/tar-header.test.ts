import t from 'tap';
import { decodeTarHeader } from '../../src/base/tar-header.ts';
import { encodeTarHeader } from '../support/tar.ts';

/** Decodes a header in which a field was overwritten and the checksum corrected. */
function decodeWith(offset: number, field: string) {
  const header = encodeTarHeader('file', 0o644, 1).fill(' ', 148, 156);
  header.write(field, offset, 'latin1');
  header.write(header.reduce((sum, byte) => sum + byte, 0).toString(8), 148);
  return decodeTarHeader(header);
}

t.test('a size must be a safe, non-negative integer', async (t) => {
  t.equal(decodeWith(124, '00000001000')?.bytes, 512);
  t.equal(decodeWith(124, '\x80\0\0\0\0\x10\0\0\0\0\0\0')?.bytes, 2 ** 52);
  for (const size of ['-0000001000', 'x', '\0', '\xff'.repeat(12), '\x80\0\0\0\0\x20\0\0\0\0\0\0'])
    t.equal(decodeWith(124, size), undefined, JSON.stringify(size));
});

t.test('an entry without a type is a regular file', async (t) => {
  t.strictSame(decodeWith(156, '\0'), { name: 'file', type: '0', bytes: 1 });
});
