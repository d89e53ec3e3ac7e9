import t from 'tap';
import { Redelivery } from '../../../src/gossip/core/redelivery.ts';
import type { Delta } from '../../../src/gossip/wire/record-delta.ts';

const deltaOf = (epoch: number, to: number): Delta => ({
  topic: 'net',
  owner: 'self',
  epoch,
  from: to - 1,
  to,
  events: [],
});

t.test('repeats the latest missed write, in whichever order the rounds fail', async (t) => {
  const earlier = deltaOf(1, 5);
  for (const later of [deltaOf(1, 6), deltaOf(2, 1)])
    for (const [first, second] of [
      [earlier, later],
      [later, earlier],
    ] as const) {
      const redelivery = new Redelivery();
      redelivery.add({ member: 'a', delta: first, repeats: 0 }, 0);
      redelivery.add({ member: 'b', delta: second, repeats: 0 }, 1_000);
      t.strictSame(
        redelivery.takeDue(4_999, () => true),
        [],
      );
      t.strictSame(
        redelivery.takeDue(5_000, () => true),
        [{ delta: later, receivers: ['a', 'b'], repeats: 1 }],
      );
      t.equal(redelivery.nextDeadlineMs(), Infinity);
    }
});

t.test('repeats nothing for a member that no longer receives the topic', async (t) => {
  const redelivery = new Redelivery();
  redelivery.add({ member: 'a', delta: deltaOf(1, 5), repeats: 0 }, 0);
  t.strictSame(
    redelivery.takeDue(5_000, () => false),
    [],
  );
  t.equal(redelivery.nextDeadlineMs(), Infinity);
});
