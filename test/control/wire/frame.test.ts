import t from 'tap';
import { FrameDecoder } from '../../../src/base/frames.ts';
import { decodeJson, encodeControlFrame } from '../../../src/control/wire/frame.ts';

t.test('a frame is a length and JSON', async (t) => {
  const frame = encodeControlFrame({ a: 'é' });
  t.equal(Buffer.from(frame).toString('hex'), '0000000a7b2261223a22c3a9227d');
  t.same(new FrameDecoder(10).push(frame).map(decodeJson), [{ a: 'é' }]);
  t.equal(decodeJson(Buffer.from('{')), undefined);
  t.equal(decodeJson(Uint8Array.of(0x22, 0xff, 0x22)), undefined, 'not UTF-8');
  t.equal(decodeJson(Buffer.from('['.repeat(100_000))), undefined, 'too deep');
});
