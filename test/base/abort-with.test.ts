import { getEventListeners, once } from 'node:events';
import t from 'tap';
import { abortWith, withTimeLimit } from '../../src/base/io/abort-with.ts';

t.test('follows a signal, and leaves nothing in it after the work', async (t) => {
  const closing = new AbortController();
  const works = Array.from({ length: 100 }, () => new AbortController());
  for (const work of works) abortWith(work, closing.signal);
  for (const work of works.slice(1)) work.abort();
  t.equal(getEventListeners(closing.signal, 'abort').length, 1);
  closing.abort('closed');
  t.equal(works[0]?.signal.reason, 'closed');
  t.equal(abortWith(new AbortController(), closing.signal).reason, 'closed');
  t.equal(getEventListeners(closing.signal, 'abort').length, 0);
});

t.test('a time limit leaves nothing in a long-lived signal, however the work ends', async (t) => {
  const closing = new AbortController();
  const { signal } = closing;
  const reasonOf = async (own: AbortSignal) => {
    if (!own.aborted) await once(own, 'abort');
    return own.reason;
  };
  const keepAlive = setInterval(() => {}, 1000);
  t.teardown(() => clearInterval(keepAlive));
  t.equal(await withTimeLimit(60_000, [signal], async () => 'done'), 'done');
  await t.rejects(withTimeLimit(60_000, [signal], () => Promise.reject(new Error('failed'))));
  t.equal((await withTimeLimit(1, [signal], reasonOf)).name, 'TimeoutError');
  t.equal(getEventListeners(signal, 'abort').length, 0);
  const waiting = withTimeLimit(60_000, [signal], reasonOf);
  closing.abort('closed');
  t.equal(await waiting, 'closed');
  t.equal(await withTimeLimit(60_000, [signal], reasonOf), 'closed');
  t.equal(getEventListeners(signal, 'abort').length, 0);
});
