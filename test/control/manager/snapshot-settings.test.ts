import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { until } from '../../support/until.ts';
import { MANAGER_WAIT, World } from './managers.ts';

t.test("takes and keeps snapshots as the swarm's spec says", async (t) => {
  await World.run({ managers: 1 }, async (world) => {
    const indexes = () =>
      readdirSync(join(world.first.dataDir, 'control/snapshots'))
        .filter((name) => name.endsWith('.snap'))
        .map((name) => Number.parseInt(name, 16))
        .sort((a, b) => a - b);
    let secrets = 0;
    const takeSnapshots = async (count: number, keepOldSnapshots: number) => {
      const { version, spec } = world.manager.cluster();
      const raft = { ...spec.raft, snapshotInterval: 3, keepOldSnapshots };
      await world.manager.updateCluster(version, { ...spec, raft });
      for (let taken = 0; taken < count; taken++) {
        const newest = indexes().at(-1);
        await until('a snapshot is taken', MANAGER_WAIT, async () => {
          await world.manager.createSecret({ name: `s${secrets++}`, labels: {} }, 'c2VjcmV0');
          return indexes().at(-1) !== newest;
        });
      }
      await world.first.close();
      const kept = indexes();
      await world.first.reopen();
      await world.settled();
      return kept;
    };
    const kept = await takeSnapshots(5, 3);
    t.equal(kept.length, 4, 'the newest and three old ones');
    t.ok(
      kept.slice(1).every((index, at) => index - (kept[at] ?? 0) >= 3),
      'at least the interval apart',
    );
    t.equal((await takeSnapshots(2, 0)).length, 2, 'one old snapshot is always kept');
    await world.manager.fresh();
    t.equal(world.manager.secrets().length, secrets);
  });
});
