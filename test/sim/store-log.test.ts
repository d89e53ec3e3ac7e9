import assert from 'node:assert/strict';
import t from 'tap';
import { configId } from '../control/store/core/commands.ts';
import { seedCount } from '../support/seeds.ts';
import { StoreWorld } from './store/world.ts';

t.test(
  'every request takes effect once, although leaders lose terms with uncommitted decisions',
  async (t) => {
    let [calls, retries] = [0, 0];
    for (let seed = 1; seed <= seedCount(20); seed++) {
      using world = new StoreWorld(seed, { isUpgraded: true });
      await world.begin(5);
      for (let fault = 0; fault < 8; fault++) await world.injectFault();
      await world
        .check()
        .catch((cause) => assert.fail(new Error(`seed ${seed}: ${cause.message}`)));
      assert.deepEqual(
        world.managers.flatMap(({ fatal }) => fatal),
        [],
      );
      calls += world.calls.size;
      retries += world.retries;
    }
    t.ok(calls > 500 && retries > 200, `${calls} requests, ${retries} retries`);
  },
);

t.test('an evaluation writes nothing, and needs a leader with a quorum', async (t) => {
  const outcomes: unknown[] = [];
  {
    using world = new StoreWorld(1, { isUpgraded: true });
    await world.begin(0);
    const leader = world.leader!;
    const spec = { name: 'a', labels: {} };
    const evaluate = async ({ process } = leader) => {
      const evaluated = process!.replica!.evaluate({
        kind: 'config_create',
        id: configId(1),
        spec,
        data: 'eA==',
        atMs: 1,
      });
      evaluated.then(
        (changes) => outcomes.push(changes.map(({ key }) => key)),
        ({ code }) => outcomes.push(code),
      );
      await world.time.advance(3_000);
    };
    const written = leader.disk.entriesWritten;
    await evaluate();
    outcomes.push(leader.disk.entriesWritten - written);
    await evaluate(world.managers.find((one) => one !== leader));
    leader.side = 1;
    await evaluate();
  }
  t.strictSame(outcomes, [[configId(1)], 0, 'RAFT_NOT_LEADER', 'RAFT_NO_LEADER']);
});
