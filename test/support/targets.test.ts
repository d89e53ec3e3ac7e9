import { existsSync } from 'node:fs';
import t from 'tap';
import { checkTarget, type FigureName, TARGETS } from './targets.ts';

t.test('a target is met only if it was measured, and always within its limit', async (t) => {
  const check = (name: FigureName, ...values: number[]) =>
    checkTarget(
      name,
      values.map((value) => ({ name, value })),
    ).result;
  t.equal(check('overlay TCP, Mbit/s', 200, 900), 'ok');
  t.equal(check('overlay TCP, Mbit/s', 900, 199), 'missed');
  t.equal(check('overlay TCP, Mbit/s'), 'not measured');
  t.equal(check('ping loss during a flood, %', 0, 10), 'ok');
  t.equal(check('ping loss during a flood, %', 0, 11), 'missed');
  t.equal(check('ping loss during a flood, %', -Infinity), 'missed');
});

t.test('the test files of all targets exist', async (t) => {
  const files = Object.values(TARGETS).flatMap(({ tests }) =>
    tests.map((test) => `test/${test}.ts`),
  );
  t.strictSame(
    files.filter((file) => !existsSync(file)),
    [],
  );
});
