import t from 'tap';
import { until } from '../../support/until.ts';
import { useVirtualClock } from '../../support/virtual-clock.ts';
import { networkSpec } from '../support.ts';
import { MANAGER_WAIT, overlaysOf, World } from './managers.ts';

/** Creates a network. After a restart without quorum the last log entry is not known to be committed, hence the second write. */
async function write(world: World): Promise<void> {
  await world.first.manager.createNetwork(networkSpec('mesh'));
  await world.first.manager.createSecret({ name: 'next', labels: {} }, 'eA==');
}

t.test('after a restart of all managers each has its state before there is a leader', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    await write(world);
    for (const host of world.hosts) await host.manager.fresh();
    await Promise.all(world.hosts.map((host) => host.close()));
    const [one, ...others] = world.hosts;
    await one?.reopen();
    t.equal(one?.manager.stats().raft.leader, 0, 'no leader');
    t.ok(
      one?.manager.networks().some(({ spec }) => spec.name === 'mesh'),
      'the state is loaded',
    );
    await Promise.all(others.map((host) => host.reopen()));
    await world.settled();
    for (const host of world.hosts) {
      t.equal(await host.manager.fresh(), undefined);
      t.ok(overlaysOf(host.manager).some(({ spec }) => spec.name === 'mesh'));
      t.equal(host.manager.secrets().length, 1, 'includes the last write');
      t.ok(await host.manager.createNetwork(networkSpec(`again-${host.id}`)));
    }
    t.equal(world.first.manager.stats().raft.members.length, 3);
  });
});

t.test('without a quorum a manager serves its local state and refuses changes', async (t) => {
  const clock = useVirtualClock(t, { hasRealIo: true });
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    await write(world);
    const { session } = await world.worker();
    const [single, ...others] = world.hosts;
    if (single === undefined) throw new Error('no manager');
    await single.manager.fresh();
    await Promise.all(world.hosts.map((host) => host.close()));
    await single.reopen();

    t.equal(overlaysOf(single.manager)[0]?.spec.name, 'mesh');
    t.equal(single.manager.cluster().spec.name, 'default');
    let startMs = clock.nowMs;
    const first = await single.manager.fresh();
    t.ok(clock.nowMs - startMs < 3_000, 'bounded time');
    t.type(first, 'number', 'returns the age of the state');
    startMs = clock.nowMs;
    await t.rejects(single.manager.createNetwork(networkSpec('refused')), {
      code: 'SWARM_NO_QUORUM',
      message: /no leader/,
    });
    const tookMs = clock.nowMs - startMs;
    t.ok(tookMs < 7_000, `refused after ${Math.round(tookMs)} ms`);
    t.ok(((await single.manager.fresh()) ?? 0) > (first ?? 0), 'the age increases');
    t.equal(single.manager.nodes().filter((node) => node.manager?.leader === true).length, 0);

    // The agent keeps its assignments.
    t.equal(session.assignments()?.networks.length, 2);
    await others[0]?.reopen();
    await until('there is a leader again', MANAGER_WAIT, () =>
      world.running.some((host) => host.isLeader),
    );
    t.equal(await single.manager.fresh(), undefined);
    t.ok(
      await single.manager.createNetwork(networkSpec('refused')),
      'the refused change was not made',
    );
  });
});

t.test('a demotion that would lose the quorum is refused', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const { leader } = world;
    const [offline, online] = world.followers;
    if (offline === undefined || online === undefined) throw new Error('no followers');
    await offline.close();
    await until(
      'shown as unreachable',
      MANAGER_WAIT,
      () => leader.manager.node(offline.id)?.manager?.reachability === 'unreachable',
    );
    const demote = async (id: string) => {
      const node = leader.manager.node(id);
      if (node === undefined) throw new Error('no node');
      await leader.manager.updateNode(id, node.version, { ...node.spec, role: 'worker' });
    };
    await t.rejects(demote(online.id), { message: /loss of quorum/ });
    await demote(offline.id);
    await until(
      'removed from the group',
      MANAGER_WAIT,
      () => leader.manager.stats().raft.members.length === 2,
    );
    await until(
      'shown as a worker',
      MANAGER_WAIT,
      () => leader.manager.node(offline.id)?.manager === undefined,
    );
    t.ok(await online.manager.createNetwork(networkSpec('after')));
  });
});
