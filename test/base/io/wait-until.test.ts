import t from 'tap';
import { Emitter } from '../../../src/base/emitter.ts';
import { waitUntil } from '../../../src/base/io/wait-until.ts';

t.test('checks at once and at each event, until the condition holds', async (t) => {
  const changed = new Emitter();
  let checks = 0;
  const waiting = waitUntil(() => ++checks === 3, changed.on, 600_000);
  for (let i = 0; i < 5; i++) changed.emit();
  t.equal(await waiting, true);
  t.equal(checks, 3);
});

t.test('gives up after the time, and when the signal aborts', async (t) => {
  const { on } = new Emitter();
  t.equal(await waitUntil(() => false, on, 1), false);
  const limit = new AbortController();
  const waiting = waitUntil(() => false, on, limit.signal);
  limit.abort();
  t.equal(await waiting, false);
  t.equal(await waitUntil(() => false, on, limit.signal), false);
  t.equal(await waitUntil(() => true, on, limit.signal), true);
});
