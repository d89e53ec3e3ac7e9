import t from 'tap';
import { ByteReader, ByteWriter, UINT48_MAX } from '../../src/base/bytes.ts';
import { fc } from '../support/properties.ts';

t.test('reads back what was written, of every type', async (t) => {
  const part = fc.oneof(
    fc.record({ type: fc.constant('u8' as const), value: fc.integer({ min: 0, max: 0xff }) }),
    fc.record({ type: fc.constant('u16' as const), value: fc.integer({ min: 0, max: 0xffff }) }),
    fc.record({ type: fc.constant('u32' as const), value: fc.nat(0xffff_ffff) }),
    fc.record({
      type: fc.constant('u48' as const),
      value: fc.maxSafeNat().map((n) => n % 2 ** 48),
    }),
    fc.record({ type: fc.constant('varint' as const), value: fc.maxSafeNat() }),
  );
  await fc.assert(
    fc.property(
      fc.array(part),
      fc.uint8Array(),
      fc.string({ maxLength: 60 }),
      (parts, block, text) => {
        const writer = new ByteWriter(0);
        for (const { type, value } of parts) writer[type](value);
        writer.flag(true);
        writer.block(block);
        writer.text8(text);
        const reader = new ByteReader(Uint8Array.from(writer.finish()));
        for (const { type, value } of parts) t.equal(reader[type](), value, type);
        t.equal(reader.flag(), true);
        t.same([...reader.block(1000)], [...block]);
        t.equal(reader.text8(), text);
        t.ok(reader.done);
      },
    ),
  );
});

t.test('has these bytes on the wire', async (t) => {
  const writer = new ByteWriter();
  writer.u8(1);
  writer.u16(0x0203);
  writer.u32(0x04050607);
  writer.u48(UINT48_MAX);
  writer.varint(300);
  writer.text8('é');
  t.equal(writer.finish().toString('hex'), '01020304050607ffffffffffffac0202c3a9');
});

t.test('marks malformed input as failed and reads zeros from there', async (t) => {
  const cases: readonly (readonly [string, number[], (reader: ByteReader) => unknown])[] = [
    ['a short u8', [], (r) => r.u8()],
    ['a short u16', [1], (r) => r.u16()],
    ['a short u32', [1, 2, 3], (r) => r.u32()],
    ['a short u48', [1, 2, 3, 4, 5], (r) => r.u48()],
    ['a varint without its last byte', [0x80], (r) => r.varint()],
    ['a varint over eight bytes', Array(9).fill(0xff), (r) => r.varint()],
    ['a varint over the maximum', [100], (r) => r.varint(99)],
    ['a flag that is neither 0 nor 1', [2], (r) => r.flag()],
    ['a block longer than the input', [5, 1], (r) => r.block(10)],
    ['a block over the maximum', [2, 1, 1], (r) => r.block(1)],
    ['a text that is not UTF-8', [1, 0xff], (r) => r.text8()],
  ];
  for (const [name, bytes, read] of cases) {
    const reader = new ByteReader(Uint8Array.from(bytes));
    read(reader);
    t.ok(reader.failed, name);
    t.same([reader.remaining, reader.done, reader.u8(), reader.u32()], [0, false, 0, 0], name);
  }
});

t.test('limits a part to its own bytes', async (t) => {
  const reader = new ByteReader(Uint8Array.from([1, 2, 3, 4]));
  const part = reader.part(2);
  t.same([part.u8(), part.u8(), part.done], [1, 2, true]);
  t.equal(part.u8(), 0);
  t.ok(part.failed);
  t.same([reader.u16(), reader.done], [0x0304, true], 'the reader goes on after the part');
  reader.part(1);
  t.ok(reader.failed);
});
