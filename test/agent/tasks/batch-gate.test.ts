import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { BatchGate } from '../../../src/agent/tasks/batch-gate.ts';

t.test('the first callers of each burst pass at once, all others together', async (t) => {
  let nowMs = 5000;
  const gate = new BatchGate(undefined, () => nowMs);
  const timers = t.capture(globalThis, 'setTimeout');
  for (let burst = 0; burst < 2; burst++) {
    let passed = 0;
    for (let i = 0; i < 100; i++) void gate.pass().then(() => passed++);
    await setImmediate();
    const calls = timers.args();
    t.strictSame([passed, calls.map(([, delayMs]) => delayMs)], [4, [250]]);
    calls[0]?.[0]();
    await setImmediate();
    t.equal(passed, 100);
    nowMs += 1250;
  }
});

t.test('holds callers while others are on their way, for 2 s at most', async (t) => {
  let [nowMs, isMoreComing, passed] = [5000, true, 0];
  const gate = new BatchGate(
    () => isMoreComing,
    () => nowMs,
  );
  const timers = t.capture(globalThis, 'setTimeout');
  const arriveAfter = async (ms: number) => {
    void gate.pass().then(() => passed++);
    nowMs += ms;
    for (const [wake] of timers.args()) wake();
    await setImmediate();
    return passed;
  };
  t.strictSame([await arriveAfter(900), await arriveAfter(900), await arriveAfter(900)], [0, 0, 3]);
  t.equal(await arriveAfter(900), 3);
  isMoreComing = false;
  t.equal(await arriveAfter(20), 5, 'the last one opens the gate');
});
