import t from 'tap';
import {
  encodeFrame,
  encodeFrames,
  FrameAligner,
  FrameDecoder,
  splitFrames,
} from '../../src/base/frames.ts';
import { fc } from '../support/properties.ts';

const FUZZ_FACTOR = Number(process.env['FUZZ_FACTOR'] ?? 1);

t.test('a frame is a length and a body', async (t) => {
  t.equal(encodeFrame(Uint8Array.of(7, 8)).toString('hex'), '000000020708');
});

t.test('decodes frames split into arbitrary chunks', async (t) => {
  await fc.assert(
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
  await fc.assert(
    fc.property(fc.array(fc.uint8Array({ maxLength: 50 }), { maxLength: 20 }), (chunks) => {
      const decoder = new FrameDecoder(64);
      for (const chunk of chunks) decoder.push(chunk);
      return true;
    }),
    { numRuns: 200 * FUZZ_FACTOR },
  );
  t.pass('held');
});

t.test('the aligner yields each frame as soon as the decoder does', async (t) => {
  const lists = fc.array(fc.uint8Array({ maxLength: 10 }));
  await fc.assert(
    fc.property(lists, fc.integer({ min: 1, max: 40 }), (bodies, step) => {
      const bytes = encodeFrames(bodies);
      const [aligner, decoder] = [new FrameAligner(10), new FrameDecoder(10)];
      for (let at = 0; at < bytes.length; at += step) {
        const chunk = bytes.subarray(at, at + step);
        aligner.push(chunk);
        if (!aligner.take()?.equals(Buffer.concat(decoder.push(chunk).map(encodeFrame))))
          return false;
      }
      return encodeFrames(splitFrames(bytes)).equals(Buffer.concat(bodies.map(encodeFrame)));
    }),
  );
  const aligner = new FrameAligner(10);
  aligner.push(Buffer.of(0, 0, 0, 11));
  t.equal(aligner.take(), undefined);
  t.strictSame(splitFrames(Buffer.of(0, 0, 0, 1, 7, 0, 0, 0, 2, 8)), [Buffer.of(7)]);
});
