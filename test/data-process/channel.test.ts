import { readFileSync } from 'node:fs';
import { PassThrough } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { encodeFrame } from '../../src/base/frames.ts';
import { ProcessChannel } from '../../src/data-process/channel.ts';
import { SwarmError } from '../../src/model/swarm-error.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';

type Calls = Record<string, (...args: number[]) => unknown>;

t.test('executes calls in order, and rejects failed, unknown and interrupted ones', async (t) => {
  let last = 0;
  // Connected to itself.
  const channel = new ProcessChannel<Calls>(new PassThrough(), {
    set: async (value: number) => {
      last = await setImmediate(value);
    },
    get: () => last,
    fail: () => Promise.reject(new Error('no')),
    hang: () => new Promise(() => {}),
  });
  channel.notify('set', 7);
  t.equal(await channel.call('get'), 7);
  await t.rejects(channel.call('fail'), { message: 'no' });
  await t.rejects(channel.call('toString'), /unknown call/);
  const hanging = channel.call('hang');
  channel.close();
  await t.rejects(hanging, /closed/);
  await t.rejects(channel.call('get'), /closed/);
});

t.test(
  'notifications are dropped, not queued without end, while the other side does not read',
  async (t) => {
    const stream = new PassThrough();
    const channel = new ProcessChannel<Record<string, (text: string) => void>>(stream, {});
    stream.pause();
    const sent = Array.from({ length: 100 }, () => channel.notify('log', 'x'.repeat(100_000)));
    t.strictSame([sent[0], sent.at(-1)], [true, false]);
    t.ok(stream.writableLength < 5 << 20);
    channel.close();
  },
);

t.test('later calls pass an overlapping one, and errors keep their class', async (t) => {
  const detail = { code: 'SWARM_UNSUPPORTED' } as const;
  const handlers = {
    hang: () => new Promise(() => {}),
    refuse: () => Promise.reject(new SwarmError(detail, 'no')),
    read: () => readFileSync('/missing'),
  };
  const channel = new ProcessChannel<Calls>(new PassThrough(), handlers, ['hang']);
  channel.notify('hang');
  const error = await channel.call('refuse').catch((thrown) => thrown);
  t.ok(error instanceof SwarmError);
  t.has(error, { message: 'no', detail });
  await t.rejects(channel.call('read'), { code: 'ENOENT', path: '/missing', syscall: 'open' });
  channel.close();
});

t.test('after any frame the channel works or is closed', async (t) => {
  const message = fc.record({
    id: fc.jsonValue(),
    method: fc.oneof(fc.constant('get'), fc.jsonValue()),
    args: fc.jsonValue(),
  });
  const text = fc.oneof(
    fc.string(),
    fc.json(),
    message.map((value) => JSON.stringify(value)),
  );
  const property = fc.property(text, async (body) => {
    const stream = new PassThrough();
    const channel = new ProcessChannel<Calls>(stream, { get: () => 1 });
    stream.write(encodeFrame(Buffer.from(body)));
    await setImmediate();
    return stream.destroyed || (await channel.call('get')) === 1;
  });
  await t.resolves(fc.assert(property, { seed: 1, numRuns: fuzzRuns(200) }));
});

t.test('a notification carries a binary last argument unchanged', async (t) => {
  const received: unknown[] = [];
  const handlers = {
    take: (text: string, bytes: Uint8Array) => received.push([text, Buffer.from(bytes)]),
    sync: () => {},
  };
  const channel = new ProcessChannel<typeof handlers>(new PassThrough(), handlers);
  const sent = [
    ['\0é', Buffer.of(0, 255, 0)],
    ['', Buffer.of()],
  ] as const;
  for (const [text, bytes] of sent) channel.notify('take', text, bytes);
  await channel.call('sync');
  t.strictSame(received, sent);
  channel.close();
});
