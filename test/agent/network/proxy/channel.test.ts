import { PassThrough } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import fc from 'fast-check';
import t from 'tap';
import { Channel } from '../../../../src/agent/network/proxy/channel.js';
import { encodeFrame } from '../../../../src/base/frames.js';
import { fuzzRuns } from '../../../support/fuzz.js';

type Calls = Record<string, (...args: number[]) => unknown>;

t.test('executes calls in order, and rejects failed, unknown and interrupted ones', async (t) => {
  let last = 0;
  // Connected to itself.
  const channel = new Channel<Calls>(new PassThrough(), {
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

t.test('the last state arrives after the other side has stopped reading for a while', async (t) => {
  const stream = new PassThrough({ highWaterMark: 1 });
  const states: number[] = [];
  const channel = new Channel<Calls>(stream, { state: (value: number) => states.push(value) });
  stream.pause();
  for (let value = 1; value <= 100; value++) channel.notifyLatest('state', value);
  stream.resume();
  while (states.at(-1) !== 100) await setImmediate();
  t.ok(states.length < 5, 'those in between are dropped');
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
  const property = fc.asyncProperty(text, async (body) => {
    const stream = new PassThrough();
    const channel = new Channel<Calls>(stream, { get: () => 1 });
    stream.write(encodeFrame(Buffer.from(body)));
    await setImmediate();
    return stream.destroyed || (await channel.call('get')) === 1;
  });
  await t.resolves(fc.assert(property, { seed: 1, numRuns: fuzzRuns(200) }));
});
