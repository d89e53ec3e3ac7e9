import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { OperationQueue } from '../../../src/base/io/operation-queue.ts';

t.test('overlaps only consecutive operations with different keys, also if they fail', async (t) => {
  const queue = new OperationQueue();
  const events: string[] = [];
  const run = (key: string | undefined) =>
    queue.run(async () => {
      events.push(`+${key ?? 'all'}`);
      await setImmediate();
      events.push(`-${key ?? 'all'}`);
      throw new Error('failed');
    }, key);
  await Promise.allSettled(['a', 'b', 'a', undefined, undefined, 'b'].map(run));
  t.equal(events.join(' '), '+a +b -a +a -b -a +all -all +all -all +b -b');
  events.length = 0;
  await Promise.allSettled([...'cdefghijklmn'].map(run));
  t.equal(events.indexOf('-c'), 8, 'eight at a time');
});
