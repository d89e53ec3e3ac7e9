import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { loadIdentity } from '../../../src/control/index.ts';
import { freePort } from '../../support/free-port.ts';
import { until } from '../../support/until.ts';
import { networkSpec } from '../support.ts';
import { MANAGER_WAIT, overlaysOf, World } from './managers.ts';

t.test('three managers replicate the state; each reads its own writes', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    for (const host of world.hosts) {
      t.equal(host.manager.stats().raft.members.length, 3);
      t.ok(host.manager.stats().raft.members.every(({ voter }) => voter));
      // No wait: a write resolves when it is applied to the local state.
      const { id } = await host.manager.createNetwork(networkSpec(`of-${host.id}`));
      t.ok(host.manager.network(id));
      await host.manager.createSecret({ name: `s-${host.id}`, labels: {} }, 'c2VjcmV0');
      t.ok(host.manager.secrets().some(({ spec }) => spec.name === `s-${host.id}`));
    }
    const [follower = world.first] = world.followers;
    await t.rejects(follower.manager.createNetwork(networkSpec(`of-${world.first.id}`)), {
      code: 'SWARM_NAME_TAKEN',
    });
    for (const host of world.hosts) {
      t.equal(await host.manager.fresh(), undefined, 'fresh');
      t.equal(overlaysOf(host.manager).length, 3, 'includes the writes of the other managers');
      t.same(
        Buffer.concat([...host.manager.group.replica.store.capture()]),
        Buffer.concat([...world.first.manager.group.replica.store.capture()]),
      );
      const views = host.manager.nodes().map(({ manager }) => manager);
      t.equal(views.filter((view) => view?.leader === true).length, 1);
      t.ok(views.every((view) => view?.reachability === 'reachable'));
    }
  });
});

t.test('committed writes survive the failure of the leader', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    const before = world.leader;
    const { session } = await world.worker();
    const written: string[] = [];
    let writing = true;
    // Writes continuously through a follower.
    const [follower] = world.followers;
    if (follower === undefined) throw new Error('no follower');
    const writer = (async () => {
      for (let i = 0; writing; i++)
        written.push((await follower.manager.createNetwork(networkSpec(`n${i}`))).id);
    })();
    await until('some writes are committed', MANAGER_WAIT, () => written.length >= 3);
    await before.close();
    await until('a new leader is elected', MANAGER_WAIT, () =>
      world.running.some((host) => host.isLeader),
    );
    const count = written.length;
    await until('writes continue', MANAGER_WAIT, () => written.length >= count + 3);
    writing = false;
    await writer;
    for (const host of world.running) {
      await host.manager.fresh();
      const known = new Set(overlaysOf(host.manager).map(({ id }) => id as string));
      t.strictSame(
        written.filter((id) => !known.has(id)),
        [],
      );
      t.equal(known.size, written.length, 'each write was applied once');
    }
    await until('the agent is connected to another manager', MANAGER_WAIT, () => session.connected);
    await until('the old leader is shown as unreachable', MANAGER_WAIT, () => {
      const view = world.leader.manager.node(before.id)?.manager;
      return view?.reachability === 'unreachable' && !view.leader;
    });

    await before.reopen();
    await until(
      'the old leader has caught up',
      MANAGER_WAIT,
      () => overlaysOf(before.manager).length === written.length,
    );
    await until(
      'the old leader is shown as reachable',
      MANAGER_WAIT,
      () => world.leader.manager.node(before.id)?.manager?.reachability === 'reachable',
    );
    t.equal(world.leader.manager.stats().raft.members.length, 3);
  });
});

t.test('a manager that lost its disk rejoins as a new member of the same node', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const [lost] = world.followers;
    if (lost === undefined) throw new Error('no follower');
    const { raftId } = lost.manager.group.member;
    await world.first.manager.createNetwork(networkSpec('before'));
    await lost.close();
    await rm(join(lost.dataDir, 'control'), { recursive: true });
    const identity = await loadIdentity(lost.dataDir);
    if (identity === undefined) throw new Error('no identity');
    lost.setManager(await world.becomeManager(lost.dataDir, identity));
    t.not(lost.manager.group.member.raftId, raftId);
    t.ok(overlaysOf(lost.manager).some(({ spec }) => spec.name === 'before'));
    const members = () => world.leader.manager.stats().raft.members;
    await until(
      'the old member is removed',
      MANAGER_WAIT,
      () => members().length === 3 && members().every(({ id }) => (id as number) !== raftId),
    );
    await until(
      'the node has the raft id of the new member',
      MANAGER_WAIT,
      () =>
        world.leader.manager.group.replica.state.row('node', lost.id)?.manager?.raftId ===
        lost.manager.group.member.raftId,
    );
    t.ok(await lost.manager.createNetwork(networkSpec('after')));
    t.equal(world.leader.manager.nodes().length, 3, 'no new node was created');
    t.equal(lost.ended, 0, 'the removal of the old member does not end the new one');
  });
});

t.test('the other managers reconnect to a manager with a new address', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const [moved] = world.followers;
    if (moved === undefined) throw new Error('no follower');
    const { port } = moved.remote;
    await moved.close();
    await moved.reopen(undefined, await freePort());
    t.not(moved.remote.port, port);
    await until('the members have the new address', MANAGER_WAIT, () =>
      world.hosts.every((host) =>
        host.manager
          .stats()
          .raft.members.some(({ context }) => context.includes(`:${moved.remote.port}`)),
      ),
    );
    await until('reachable', MANAGER_WAIT, () =>
      world.hosts.every(
        (host) => host.manager.node(moved.id)?.manager?.reachability === 'reachable',
      ),
    );
    t.equal(
      world.leader.manager.node(moved.id)?.manager?.address,
      `${moved.remote.address}:${moved.remote.port}`,
    );
  });
});

t.test(
  'a manager that opens before it has replayed its log reports no old change as new',
  async (t) => {
    await World.run({}, async ({ first }) => {
      const create = (name: string) => first.manager.createConfig({ name, labels: {} }, 'YQ==');
      for (let i = 0; i < 300; i++) await create(`old-${i}`);
      await first.close();
      // The wait for the replay ends at once, and the clock makes each slice of it the last in its turn.
      const timeout = t.capture(AbortSignal, 'timeout', () => AbortSignal.abort());
      let nowMs = performance.now();
      const clock = t.capture(performance, 'now', () => (nowMs += 20));
      await first.reopen();
      for (const stub of [timeout, clock]) stub.restore();
      t.ok(first.manager.configs().length < 300, 'the replay is under way');
      const names: unknown[] = [];
      await first.manager.onNewChange((changes) => {
        for (const { table, after } of changes)
          if (table === 'config') names.push(after?.spec.name);
      });
      await create('new');
      t.strictSame(names, ['new']);
    });
  },
);
