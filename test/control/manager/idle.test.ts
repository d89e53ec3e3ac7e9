import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { useVirtualClock } from '../../support/virtual-clock.ts';
import { serviceSpec } from '../store/core/commands.ts';
import { World } from './managers.ts';

t.test('an idle swarm appends nothing to its log', async (t) => {
  useVirtualClock(t, { hasRealIo: true });
  await World.run({}, async (world) => {
    await world.joinAsManager();
    await world.joinAsManager();
    for (const host of world.running) await host.openSession();
    await world.worker();
    await world.manager.createService(serviceSpec('web'), {});
    await delay(5_000);
    const readIndexes = () =>
      world.running.map(({ manager }) => manager.group.replica.status.lastIndex);
    const before = readIndexes();
    t.strictSame(
      before.map((index) => index > 0),
      [true, true, true],
    );
    await delay(25_000);
    t.strictSame(readIndexes(), before);
  });
});
