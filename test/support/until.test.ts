import t from 'tap';
import { until } from './until.ts';

t.test('only undefined and false continue the wait', async (t) => {
  for (const value of [0, '', null, true]) {
    const results = [undefined, false, value];
    t.equal(await until('a value', { timeoutMs: 60_000, pollMs: 0 }, () => results.shift()), value);
  }
});

t.test('a timeout names the condition and the last state', async (t) => {
  const wait = { timeoutMs: 0, explain: () => '2 of 3' };
  await t.rejects(
    until('all run', wait, () => false),
    { message: /^not within 0 ms: all run: 2 of 3$/ },
  );
  await t.rejects(
    until(() => process.pid === 0, 0),
    { message: /process.pid === 0$/ },
  );
});

t.test('an error or an abort ends the wait', async (t) => {
  const error = new Error('planted');
  await t.rejects(
    until(() => Promise.reject(error)),
    error,
  );
  await t.rejects(
    until('never', { timeoutMs: 60_000, signal: AbortSignal.abort(error) }, () => false),
    error,
  );
});
