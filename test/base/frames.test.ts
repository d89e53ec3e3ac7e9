import t from 'tap';
import { encodeFrame, FrameDecoder } from '../../src/base/frames.js';
import { fc } from '../support/properties.js';

const FUZZ_FACTOR = Number(process.env['FUZZ_FACTOR'] ?? 1);

t.test('a frame is a length and a body', async (t) => {
  t.equal(encodeFrame(Uint8Array.of(7, 8)).toString('hex'), '000000020708');
});

t.test('decodes frames split into arbitrary chunks', async (t) => {
  fc.assert(
    fc.property(
      fc.array(fc.uint8Array({ maxLength: 50 }), { maxLength: 8 }),
      fc.array(fc.integer({ min: 1, max: 20 }), { minLength: 1, maxLength: 40 }),
      (bodies, cuts) => {
        const bytes = Buffer.concat(bodies.map((body) => encodeFrame(body)));
        const decoder = new FrameDecoder(1 << 20);
        const got: Uint8Array[] = [];
        for (let at = 0, i = 0; at < bytes.length; i++) {
          const size = cuts[i % cuts.length] ?? 1;
          got.push(...decoder.push(bytes.subarray(at, at + size)));
          at += size;
        }
        const hex = (list: readonly Uint8Array[]) =>
          list.map((body) => Buffer.from(body).toString('hex')).join();
        return got.length === bodies.length && hex(got) === hex(bodies) && !decoder.broken;
      },
    ),
    { numRuns: 150 * FUZZ_FACTOR },
  );
  t.pass('held');
});

t.test('an oversized frame breaks the decoder', async (t) => {
  const decoder = new FrameDecoder(10);
  t.equal(decoder.push(Uint8Array.of(0, 0, 0, 2, 0x31, 0x32, 0, 0, 0, 11)).length, 1);
  t.ok(decoder.broken);
  t.same(decoder.push(encodeFrame(Uint8Array.of(1))), []);
});

t.test('never throws on received bytes', async (t) => {
  fc.assert(
    fc.property(fc.array(fc.uint8Array({ maxLength: 50 }), { maxLength: 20 }), (chunks) => {
      const decoder = new FrameDecoder(64);
      for (const chunk of chunks) decoder.push(chunk);
      return true;
    }),
    { numRuns: 200 * FUZZ_FACTOR },
  );
  t.pass('held');
});
