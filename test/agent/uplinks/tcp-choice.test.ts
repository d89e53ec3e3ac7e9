import t from 'tap';
import { TcpChoice } from '../../../src/agent/uplinks/tcp-choice.js';
import { encodeUplinks } from '../../../src/model/uplinks.js';

/** Each uplink has the results of its next connections. */
function choiceOf(results: Record<string, number[]>) {
  const choice = new TcpChoice(['a', 'b'], async (name) => results[name]?.shift() === 1);
  return async (active: string) => encodeUplinks((await choice.run(active, 0)) ?? []);
}

t.test('the backup is taken after two failures, and left after three successes', async (t) => {
  const run = choiceOf({ a: [0, 0, 1, 1, 1], b: [1, 1, 1, 1] });
  t.equal(await run('a'), 'a:no_reply,b:working:active');
  for (let i = 0; i < 2; i++) t.equal(await run('b'), 'a:working,b:working:active');
  t.equal(await run('b'), 'a:working:active,b:working');
});

t.test('a manager that is down, or has just returned, moves nothing', async (t) => {
  t.equal(await choiceOf({ a: [0], b: [0] })('a'), '');
  t.equal(await choiceOf({ a: [0, 1], b: [1] })('a'), 'a:working:active,b:working');
});

t.test('a standby is not tried at every run', async (t) => {
  const results = { a: [1, 1], b: [0, 1] };
  const run = choiceOf(results);
  for (let i = 0; i < 2; i++) t.equal(await run('a'), 'a:working:active,b:no_reply');
  t.strictSame(results.b, [1]);
});
