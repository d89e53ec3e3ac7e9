import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { coalesce } from '../../../src/base/io/coalesce.ts';

t.test('requests share the next run, which starts after the current one', async (t) => {
  const ends: (() => void)[] = [];
  const request = coalesce(() => new Promise((resolve) => ends.push(resolve)));
  const resolved: string[] = [];
  const ask = (name: string) => void request().then(() => resolved.push(name));
  ['a', 'b'].forEach(ask);
  t.equal(ends.length, 0, 'not synchronously');
  await setImmediate();
  ['c', 'd'].forEach(ask);
  await setImmediate();
  t.equal(ends.length, 1, 'no overlap');
  ends[0]?.();
  await setImmediate();
  t.same(resolved, ['a', 'b']);
  ends[1]?.();
  await setImmediate();
  t.same([resolved, ends.length], [['a', 'b', 'c', 'd'], 2]);
});

const FAILURES = {
  rejects: () => Promise.reject(new Error('failed')),
  throws: () => {
    throw new Error('failed');
  },
};
for (const [name, fail] of Object.entries(FAILURES)) {
  t.test(`a run that ${name} is reported, and the queued run follows`, async (t) => {
    const errors: unknown[] = [];
    let runs = 0;
    const request = coalesce(
      () => {
        if (++runs === 1) void request();
        return fail();
      },
      (error) => errors.push(error),
    );
    await request();
    await setImmediate();
    await request();
    t.same([runs, errors.length], [3, 3]);
  });

  t.test(`without a handler, a run that ${name} rejects only its own requests`, async (t) => {
    let runs = 0;
    const request = coalesce(() => (++runs === 1 ? fail() : Promise.resolve()));
    await t.rejects(request(), /failed/);
    await t.resolves(request());
  });
}
