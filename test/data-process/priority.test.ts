import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { listThreads } from '../../src/base/io/processes.ts';
import { boostPriority, chooseNice } from '../../src/data-process/priority.ts';

t.test("the operator's nice value for the agent also applies to the data process", async (t) => {
  const byPhase = (agentNice: number) =>
    (['loading', 'serving', 'recovering'] as const).map((phase) => chooseNice(phase, agentNice));
  t.strictSame(byPhase(0), [0, -10, -20]);
  t.strictSame(byPhase(5), [5, 5, 5], 'lowered: no boost');
  t.strictSame(byPhase(-5), [-5, -10, -20], 'raised a little: no less than the default');
  t.strictSame(byPhase(-15), [-15, -15, -20]);
});

t.test('a boost ends on request or at its time limit', async (t) => {
  // Recorded instead of applied: this process shares its autogroup with the test runner.
  const niceOf = new Map<unknown, number>();
  const record = (target: unknown, nice: unknown) => void niceOf.set(target, Number(nice));
  const [{ writeFileSync }, { setPriority }] = [fs, os];
  Object.assign(fs, { writeFileSync: record });
  Object.assign(os, { setPriority: record });
  syncBuiltinESMExports();
  t.teardown(() => {
    Object.assign(fs, { writeFileSync });
    Object.assign(os, { setPriority });
    syncBuiltinESMExports();
  });
  const targets = [`/proc/${process.pid}/autogroup`, ...listThreads(process.pid)];
  const readNice = () => [...new Set(targets.map((target) => niceOf.get(target)))];

  const end = boostPriority(1);
  t.strictSame(readNice(), [-20], 'raises the autogroup and all threads');
  end();
  t.strictSame(readNice(), [-10]);

  const endNext = boostPriority(600_000);
  await delay(1);
  t.strictSame(readNice(), [-20], "an ended boost's timer does not end the next one");
  endNext();

  boostPriority(1);
  await delay(1);
  t.strictSame(readNice(), [-10], 'the time limit ends it');
});
