import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { Convoy } from '../../../src/agent/network/convoy.js';

t.test('overlapping operations end together, each with its own outcome', async (t) => {
  const convoy = new Convoy();
  const ended: unknown[] = [];
  const note = (outcome: unknown) => ended.push(outcome);
  let fail = (_: string) => {};
  void convoy.join(Promise.resolve('quick')).then(note);
  void convoy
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
  t.equal(await convoy.join(Promise.resolve('alone')), 'alone');
});
