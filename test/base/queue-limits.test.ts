import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { QueueLimits } from '../../src/base/io/queue-limits.ts';
import { untilAborted } from '../../src/base/io/until-aborted.ts';

/** Begins operations at once that end after these seconds. @returns For each, when it passed its limit of 30 s. */
async function findFailures(endSeconds: readonly number[]): Promise<(number | undefined)[]> {
  mock.timers.enable({ apis: ['setTimeout'] });
  const limits = new QueueLimits();
  let second = 0;
  const failures = endSeconds.map((end) =>
    limits
      .run(30_000, (late) =>
        untilAborted(new Promise((done) => setTimeout(done, end * 1000)), late),
      )
      .then(
        () => undefined,
        () => second,
      ),
  );
  for (second = 1; second <= 500; second++) {
    mock.timers.tick(1000);
    await setImmediate();
  }
  mock.timers.reset();
  return Promise.all(failures);
}

const NEVER = 1000;

t.test('a queue that moves fails no operation, however long it is', async (t) => {
  const ends = Array.from({ length: 15 }, (_, i) => 29 * (i + 1));
  t.strictSame(await findFailures(ends), Array(15).fill(undefined));
});

t.test('all operations fail together when the queue stands still', async (t) => {
  t.strictSame(await findFailures([20, NEVER, NEVER, NEVER]), [undefined, 50, 50, 50]);
});

t.test('later operations do not hide one that hangs', async (t) => {
  t.strictSame(await findFailures([NEVER, 20, 40]), [30, undefined, undefined]);
});
