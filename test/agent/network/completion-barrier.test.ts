import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { CompletionBarrier } from '../../../src/agent/network/completion-barrier.ts';

t.test('overlapping operations end together, each with its own outcome', async (t) => {
  const barrier = new CompletionBarrier();
  const ended: unknown[] = [];
  const note = (outcome: unknown) => ended.push(outcome);
  let fail = (_: string) => {};
  void barrier.join(Promise.resolve('quick')).then(note);
  void barrier
    .join(
      new Promise((_, reject) => {
        fail = reject;
      }),
    )
    .catch(note);
  await setImmediate();
  t.strictSame(ended, []);
  fail('failed');
  await setImmediate();
  t.strictSame(ended, ['quick', 'failed']);
  t.equal(await barrier.join(Promise.resolve('alone')), 'alone');
});
