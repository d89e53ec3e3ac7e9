import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import t, { type Test } from 'tap';
import { loadIdentity } from '../../../src/control/index.ts';
import { certifiedRoleOf } from '../../../src/control/manager/manager-group.ts';
import type { ControlAddress } from '../../../src/control/wire/model.ts';
import { freePort } from '../../support/free-port.ts';
import { until } from '../../support/until.ts';
import { useVirtualClock } from '../../support/virtual-clock.ts';
import { networkSpec } from '../support.ts';
import { HOST, MANAGER_WAIT, type ManagerHost, overlaysOf, World } from './managers.ts';

/** Closes a demoted manager, as its agent does. */
async function becomeWorker(host: ManagerHost): Promise<void> {
  await host.closeManager();
  host.session.reopen();
}

async function setRole(world: World, id: string, role: 'manager' | 'worker'): Promise<void> {
  const { manager } = world.leader;
  const node = manager.node(id);
  if (node === undefined) throw new Error('no node');
  await manager.updateNode(id, node.version, { ...node.spec, role });
}

t.test('a promoted worker gets a manager certificate and joins the managers', async (t) => {
  await World.run({}, async (world) => {
    const { identity, session, dataDir } = await world.worker();
    t.equal(identity.role, 'worker');
    await t.rejects(
      world.becomeManager(dataDir, identity),
      /cancelled/,
      'refused before the promotion',
    );
    t.equal(world.manager.stats().raft.members.length, 1);
    await setRole(world, identity.nodeId, 'manager');
    await until(
      'the certificate is renewed',
      MANAGER_WAIT,
      () => session.identity.role === 'manager',
    );
    t.equal((await loadIdentity(dataDir))?.role, 'manager');
    t.equal(session.identity.peerId, identity.peerId, 'the key is kept');
    const manager = await world.becomeManager(dataDir, session.identity);
    try {
      t.equal(world.manager.stats().raft.members.length, 2);
      t.ok(await manager.createNetwork(networkSpec('mesh')));
      t.equal(overlaysOf(world.manager).length, 1);
      await until(
        'the agent has both addresses',
        MANAGER_WAIT,
        () => session.assignments()?.cluster.managers.length === 2,
      );
    } finally {
      await manager.close();
    }
  });
});

/** Returns a promoted worker that has not joined the managers yet. */
async function promoteWorker(world: World) {
  const { identity, session, dataDir } = await world.worker();
  await setRole(world, identity.nodeId, 'manager');
  await until(
    'the certificate is renewed',
    MANAGER_WAIT,
    () => session.identity.role === 'manager',
  );
  return { identity: session.identity, dataDir };
}

/** Returns the addresses of former managers: one refuses connections, one resets them, and one never answers. */
async function formerManagers(t: Test): Promise<ControlAddress[]> {
  const servers = [
    createServer(),
    createServer((socket) => socket.resetAndDestroy()),
    createServer((socket) => socket.on('error', () => {}).resume()),
  ];
  for (const server of servers) await once(server.listen(await freePort(), HOST), 'listening');
  const remotes = servers.map((one) => ({
    address: HOST,
    port: (one.address() as AddressInfo).port,
  }));
  servers[0]?.close();
  t.teardown(() => {
    for (const server of servers) server.close();
  });
  return remotes;
}

t.test('a promoted node passes over the addresses of former managers', async (t) => {
  const former = await formerManagers(t);
  await World.run({}, async (world) => {
    const { identity, dataDir } = await promoteWorker(world);
    const remotes = () => [...former, ...world.remotes()];
    await (await world.becomeManager(dataDir, identity, remotes, 30_000)).close();
    const failures = world.lines.filter(({ line }) => /joining the managers failed/.test(line));
    t.match(
      failures.map(({ line }) => line),
      [/ECONNREFUSED/, /ECONNRESET/, /timed out/],
    );
  });
});

t.test('a promoted node joins at a manager that it learns of meanwhile', async (t) => {
  const refusing = (await formerManagers(t)).slice(0, 1);
  await World.run({}, async (world) => {
    const { identity, dataDir } = await promoteWorker(world);
    let attempts = 0;
    const remotes = () => (attempts++ < 2 ? refusing : world.remotes());
    const manager = await world.becomeManager(dataDir, identity, remotes);
    t.equal(manager.stats().raft.members.length, 2);
    await manager.close();
  });
});

t.test('the state checks in the log do not interrupt a join', async (t) => {
  await World.run({}, async (world) => {
    await world.manager.group.propose({ kind: 'state_check' });
    const { identity, dataDir } = await promoteWorker(world);
    const manager = await world.becomeManager(dataDir, identity);
    await until(
      'the new manager has compared its state',
      MANAGER_WAIT,
      () => manager.stats().stateCheck?.equal.length === 1,
    );
    await manager.close();
    t.equal(world.lines.filter(({ line }) => /manager joined the group/.test(line)).length, 1);
  });
});

t.test('a demoted manager leaves the group and gets a worker certificate', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const [host] = world.followers;
    if (host === undefined) throw new Error('no follower');
    const session = await host.openSession();
    await session.firstAssignments(5_000);
    const asManager = host.identity;
    await setRole(world, host.id, 'worker');
    await until('the manager is notified', MANAGER_WAIT, () => host.ended === 1);
    const members = () => world.leader.manager.stats().raft.members;
    await until('removed from the group', MANAGER_WAIT, () => members().length === 2);
    await becomeWorker(host);
    await until(
      'shown as a worker',
      MANAGER_WAIT,
      () => world.leader.manager.node(host.id)?.manager === undefined,
    );
    await until('the certificate is renewed', MANAGER_WAIT, () => host.identity.role === 'worker');
    t.equal((await loadIdentity(host.dataDir))?.role, 'worker');
    t.equal(host.identity.peerId, asManager.peerId);
    t.ok(await world.leader.manager.createNetwork(networkSpec('after')));

    // The old certificate is still valid, but the node is no manager.
    await t.rejects(world.becomeManager(host.dataDir, asManager));
    t.equal(members().length, 2);
    t.ok(world.running.some((one) => one.manager.stats().peers.wrong_role > 0));
  });
});

t.test('a demoted leader transfers its leadership first', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const { leader } = world;
    await setRole(world, leader.id, 'worker');
    await until('the manager is notified', MANAGER_WAIT, () => leader.ended === 1);
    await leader.close();
    await until('a new leader is elected', MANAGER_WAIT, () =>
      world.running.some((host) => host.isLeader),
    );
    await until(
      'removed from the group',
      MANAGER_WAIT,
      () => world.leader.manager.stats().raft.members.length === 2,
    );
    await until('shown as a worker', MANAGER_WAIT, () => {
      const row = world.leader.manager.group.replica.state.row('node', leader.id);
      return row !== undefined && certifiedRoleOf(row) === 'worker';
    });
    t.ok(await world.leader.manager.createNetwork(networkSpec('after')));
  });
});

t.test('a manager that missed a promotion follows the promoted leader', async (t) => {
  // On real time, a stall of this process starts an election, which another manager may win.
  useVirtualClock(t, { hasRealIo: true });
  await World.run({ managers: 3 }, async (world) => {
    const { identity, session, dataDir } = await world.worker();
    await world.settled();
    const absent = world.followers[0]!;
    await until(
      'it knows the worker',
      MANAGER_WAIT,
      () => absent.manager.node(identity.nodeId) !== undefined,
    );
    // Its state survives the restart without a leader.
    await absent.manager.group.replica.raft.snapshot();
    await absent.close();
    await setRole(world, identity.nodeId, 'manager');
    await until(
      'the certificate is renewed',
      MANAGER_WAIT,
      () => session.identity.role === 'manager',
    );
    const promoted = await world.becomeManager(dataDir, session.identity);
    try {
      await world.leader.manager.group.replica.raft.transferLeadership(promoted.stats().raft.id);
      await promoted.createNetwork(networkSpec('mesh'));
      await absent.reopen();
      await until('it has caught up', MANAGER_WAIT, () => overlaysOf(absent.manager).length === 1);
      t.equal(absent.manager.stats().raft.leader, promoted.stats().raft.id);
    } finally {
      await promoted.close();
    }
  });
});

t.test('the last manager cannot be demoted', async (t) => {
  await World.run({}, async (world) => {
    await t.rejects(setRole(world, world.first.id, 'worker'), { code: 'SWARM_PRECONDITION' });
    t.equal(world.first.ended, 0);
    t.equal(await world.manager.leaveGroup(), false, 'there is no other manager');
  });
});

t.test('a manager that leaves no longer counts for the quorum', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const { leader } = world;
    t.equal(await leader.manager.leaveGroup(), true);
    await until(
      'a new leader is elected',
      MANAGER_WAIT,
      () => world.followers.length === 2 && world.leader !== leader,
    );
    await until(
      'removed from the group',
      MANAGER_WAIT,
      () => world.leader.manager.stats().raft.members.length === 2,
    );
    await leader.close();
    t.match(world.leader.manager.node(leader.id), { spec: { role: 'worker' } });
    const [follower] = world.followers;
    // Two of two voters are needed.
    t.ok(await follower?.manager.createNetwork(networkSpec('after')));
  });
});

t.test('the certificate of a removed manager is rejected at once', async (t) => {
  const clock = useVirtualClock(t, { hasRealIo: true });
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const [host] = world.followers;
    if (host === undefined) throw new Error('no follower');
    await host.manager.createNetwork(networkSpec('by-it'));
    await setRole(world, host.id, 'worker');
    await until(
      'removed from the group',
      MANAGER_WAIT,
      () => world.leader.manager.stats().raft.members.length === 2,
    );
    await until(
      'shown as a worker',
      MANAGER_WAIT,
      () => world.leader.manager.node(host.id)?.manager === undefined,
    );
    await world.leader.manager.removeNode(host.id, true);
    // Open connections of the removed manager are closed, too.
    const startMs = clock.nowMs;
    await t.rejects(host.manager.createNetwork(networkSpec('refused')));
    t.ok(clock.nowMs - startMs < 16_000);
    t.notOk(overlaysOf(world.leader.manager).some(({ spec }) => spec.name === 'refused'));
  });
});
