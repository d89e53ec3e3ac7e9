import { randomBytes } from 'node:crypto';
import t from 'tap';
import {
  forceNewGroup,
  type NodeIdentity,
  openManager,
  openVault,
  parseSnapshotFile,
  recoverIdentity,
  removeState,
  restoreGroup,
  saveSnapshotFile,
  settleRecovered,
} from '../../../src/control/index.ts';
import { issueOwnIdentity } from '../../../src/control/manager/manager-ca.ts';
import type { SnapshotFile } from '../../../src/control/manager/recovery.ts';
import { until } from '../../support/until.ts';
import { networkSpec, REGISTRATION } from '../support.ts';
import { HOST, MANAGER_WAIT, type ManagerHost, World } from './managers.ts';

const OTHER_HOST = '127.0.0.2';
const WAIT_MS = 30_000;

const eraOf = (host: ManagerHost) => host.manager.group.member.era;
const save = async ({ manager }: ManagerHost) => {
  await manager.fresh();
  return parseSnapshotFile(saveSnapshotFile(manager));
};

/** Starts a stopped manager as the only one: from `file`, or else from its own log. */
async function recover(
  host: ManagerHost,
  file?: SnapshotFile,
  { identity = host.identity, advertise = host.remote } = {},
): Promise<void> {
  const { dataDir, world } = host;
  const vault = await openVault(dataDir);
  const place = { ...world.place(dataDir), listen: advertise, advertise, vault };
  const options = { ...place, nodeId: identity.nodeId };
  if (file === undefined) await forceNewGroup(options);
  else await removeState(dataDir).then(() => restoreGroup(options, file, 0));
  const { manager } = await openManager({ ...place, identity });
  host.setManager(manager);
  const own = {
    raftId: manager.group.member.raftId,
    address: `${advertise.address}:${manager.group.listener.port}`,
  };
  await settleRecovered(manager.group, own, REGISTRATION);
}

/** Waits until a whole check of `host` has seen a rival. */
async function untilRival(host: ManagerHost): Promise<void> {
  await until(
    'a rival is seen',
    { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
    () => host.manager.eras.rivals.length > 0,
  );
  const seen = host.manager.eras.rivals[0];
  await until(
    'the next check has run',
    { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
    () => host.manager.eras.rivals[0] !== seen,
  );
}

for (const how of ['restore', 'own log'] as const)
  t.test(`former managers with a leader of their own find their successor: ${how}`, async (t) => {
    await World.run({ managers: 3 }, async (world) => {
      await world.settled();
      const [host, former] = [world.first, world.hosts.slice(1)];
      const file = how === 'restore' ? await save(host) : undefined;
      // The former managers start together after a restore, and never stop in the other case.
      await Promise.all((file ? world.hosts : [host]).map((one) => one.close()));
      await recover(host, file);
      if (file) await Promise.all(former.map((one) => one.reopen()));
      await until('both have ended', { ...MANAGER_WAIT, timeoutMs: WAIT_MS }, () =>
        former.every(({ ended }) => ended > 0),
      );
      for (const { manager } of former)
        t.match(manager.eras.successor, { nodeId: host.id, era: eraOf(host), remote: host.remote });
      t.equal(host.ended, 0);
      t.ok(await host.manager.createNetwork(networkSpec('after')));
    });
  });

t.test("the CA's key alone deposes no manager", async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const [healthy, host] = [world.first, world.hostAt(2)];
    const file = await save(host);
    const { ca, clusterId } = host.manager.group;
    const validity = { clusterId, atMs: Date.now(), lifeMs: 3_600_000 };
    const identities: Record<string, NodeIdentity> = {
      'a new node': await recoverIdentity(file, Date.now()),
      "a manager's id with another key": await issueOwnIdentity(ca, randomBytes(32), {
        nodeId: host.id,
        ...validity,
      }),
    };
    for (const [name, identity] of Object.entries(identities)) {
      await host.close();
      await until(
        'no rival',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        () => healthy.manager.eras.rivals.length === 0,
      );
      await recover(host, file, { identity });
      await untilRival(healthy);
      t.equal(healthy.manager.eras.successor, undefined, name);
    }
    t.equal(healthy.ended + world.hostAt(1).ended, 0);
  });
});

t.test('a demoted manager is only a rival, and a removed one not even that', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const [healthy, host] = [world.first, world.hostAt(2)];
    await host.close();
    await world.manager.fresh();
    const node = world.manager.node(host.id);
    if (node === undefined) throw new Error('no node');
    await world.manager.updateNode(host.id, node.version, { ...node.spec, role: 'worker' });
    await until('demoted', MANAGER_WAIT, () => world.manager.node(host.id)?.manager === undefined);
    // A worker is asked at the control port of the asking manager.
    Object.assign(healthy.manager.group.options, { addressHint: () => OTHER_HOST });
    await recover(host, undefined, { advertise: { ...healthy.remote, address: OTHER_HOST } });
    await untilRival(healthy);
    t.equal(healthy.manager.eras.successor, undefined);
    const setRole = (role: 'manager' | 'worker') =>
      world.manager.updateNode(host.id, world.manager.node(host.id)?.version ?? 0, {
        ...node.spec,
        role,
      });
    await setRole('manager');
    await untilRival(healthy);
    await untilRival(healthy);
    t.equal(healthy.manager.eras.successor, undefined, 'nor after its promotion');
    await setRole('worker');
    await world.manager.removeNode(host.id, true);
    await until(
      'no rival',
      { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
      () => healthy.manager.eras.rivals.length === 0,
    );
    t.equal(healthy.ended, 0);
  });
});

t.test('of two restores of one snapshot, agents keep to the later one', async (t) => {
  await World.run({ managers: 2 }, async (world) => {
    await world.settled();
    const { session } = await world.worker();
    const [first, second] = [world.first, world.hostAt(1)];
    const file = await save(first);
    const late = await world.worker();
    await Promise.all(world.hosts.map((one) => one.close()));
    await recover(first, file);
    await until(
      'the agent follows',
      { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
      () => session.tables?.era === eraOf(first),
    );
    await until(
      'the later node has ended',
      { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
      () => late.session.ended === 'removed',
    );
    t.equal(late.session.era, eraOf(first), 'it knows that a recovery has removed it');

    await first.close();
    await recover(second, file);
    await until(
      'the agent follows',
      { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
      () => session.tables?.era === eraOf(second),
    );
    await second.close();
    await first.reopen();
    await first.manager.removeNode(session.identity.nodeId, true);
    const refusals = () => world.logged(/before the latest recovery/).length;
    await until(
      'the agent has met the earlier one',
      { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
      () => refusals() > 0,
    );
    t.equal(session.ended, undefined, 'which cannot remove it');
  });
});

t.test('an agent never returns to an earlier era, however long it waits', async (t) => {
  await World.run({}, async (world) => {
    const { session } = await world.worker();
    session.enterEra(1, { address: HOST, port: 1 });
    session.reopen();
    const refusals = () => world.manager.stats().dispatcher.behind;
    await until('refused', { ...MANAGER_WAIT, timeoutMs: WAIT_MS }, () => refusals() > 1);
    const now = performance.now.bind(performance);
    t.teardown(t.capture(performance, 'now', () => now() + 60_000).restore);
    const before = refusals();
    await until(
      'refused again',
      { ...MANAGER_WAIT, timeoutMs: 3 * WAIT_MS },
      () => refusals() > before + 1 || session.connected,
    );
    t.notOk(session.connected);
  });
});
