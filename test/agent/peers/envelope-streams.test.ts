import { PassThrough } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { readEnvelopes } from '../../../src/agent/peers/envelope-streams.ts';
import { encodeFrames, splitFrames } from '../../../src/base/frames.ts';

function open() {
  const stream = new PassThrough();
  const batches: string[] = [];
  const done = readEnvelopes(stream, (frames) => batches.push(splitFrames(frames).join()));
  return { stream, batches, done };
}

t.test('passes on the whole frames of one turn together, and the rest at the end', async (t) => {
  const { stream, batches, done } = open();
  const bytes = encodeFrames(['one', 'two', 'three'].map((text) => Buffer.from(text)));
  await setImmediate();
  for (const byte of bytes.subarray(0, -1)) stream.write(Buffer.of(byte));
  await setImmediate();
  t.strictSame(batches, ['one,two']);
  stream.end(bytes.subarray(-1));
  await done;
  t.strictSame(batches, ['one,two', 'three']);
});

t.test('rejects a stream that breaks or announces an oversized envelope', async (t) => {
  for (const method of ['write', 'end'] as const) {
    const { stream, done } = open();
    stream[method](Buffer.alloc(4, 0xff));
    await t.rejects(done, /too large/);
  }
  const { stream, done } = open();
  stream.destroy(new Error('tunnel broke'));
  await t.rejects(done, /tunnel broke/);
});
