import { getEventListeners } from 'node:events';
import t from 'tap';
import { abortWith } from '../../src/base/io/abort-with.js';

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
