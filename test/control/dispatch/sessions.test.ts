import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { newId } from '../../../src/base/io/ids.ts';
import type { AttachmentId } from '../../../src/model/swarm-model.ts';
import { NODE_SHUT_DOWN_MESSAGE } from '../../../src/model/swarm-model.ts';
import { until } from '../../support/until.ts';
import { useVirtualClock } from '../../support/virtual-clock.ts';
import { attachmentId, networkId, networkSpec, nodeId, REGISTRATION } from '../support.ts';
import { Cluster, DISPATCH_WAIT, HOST } from './cluster-support.ts';

const a = nodeId('a');

t.test(
  'an agent connects to another manager within a second, and its node stays ready',
  async (t) => {
    const clock = useVirtualClock(t, { hasRealIo: true });
    for (const kind of ['goodbye', 'kill'] as const) {
      await Cluster.run(3, async (cluster) => {
        cluster.join(a);
        const session = await cluster.agent(a);
        await until(
          'the assignments arrive',
          DISPATCH_WAIT,
          () => session.tables?.nodes.size === 4,
        );
        // The end of a session that is younger than a second is followed by a backoff.
        await sleep(1_000);
        const first = cluster.managerOf(session);
        t.equal(cluster.log.state.row('node', a)?.session?.manager, first.id);
        const states = new Set<string>();
        const startMs = clock.nowMs;
        await cluster.stop(first, kind);
        await until('another manager serves the agent', DISPATCH_WAIT, () => {
          const row = cluster.log.state.row('node', a);
          states.add(row?.state ?? '');
          return row?.session?.manager !== first.id && session.connected;
        });
        t.ok(clock.nowMs - startMs < 1_000, `${clock.nowMs - startMs} ms`);
        t.strictSame([...states], ['ready']);
        const next = cluster.managerOf(session);
        t.not(next.id, first.id);
        t.match(
          next.dispatcher.stats(),
          { partialSends: 1, fullSends: 0 },
          'only changes were sent',
        );
        cluster.log.commit({ kind: 'network_create', id: networkId(1), spec: networkSpec('n') });
        await until(
          'the new network arrives',
          DISPATCH_WAIT,
          () => session.tables?.networks.size === 1,
        );
      });
    }
  },
);

t.test('a reconnecting agent learns what was added and removed while it was offline', async (t) => {
  await Cluster.run(2, async (cluster) => {
    const { log } = cluster;
    cluster.join(a);
    cluster.join(nodeId('b'));
    const [first, second] = cluster.managers as [
      (typeof cluster.managers)[0],
      (typeof cluster.managers)[0],
    ];
    if (first === undefined || second === undefined) throw new Error('no managers');
    const near = await cluster.agent(a, { localManager: () => first.remote });
    await until('the assignments arrive', DISPATCH_WAIT, () => near.tables?.nodes.size === 4);
    log.commit({ kind: 'network_create', id: networkId(1), spec: networkSpec('one') });
    log.commit({ kind: 'network_create', id: networkId(2), spec: networkSpec('two') });
    const held = await near.attach({
      key: 'k',
      network: networkId(1),
      addresses: [],
      name: 'x',
      aliases: [],
    });
    await until('both networks arrive', DISPATCH_WAIT, () => near.tables?.networks.size === 2);
    await until('the attachment arrives', DISPATCH_WAIT, () => near.tables?.attachments.size === 1);
    t.equal(near.remote?.port, first.remote.port, 'prefers the local manager');
    await near.close();
    log.commit({ kind: 'network_remove', ref: networkId(2) });
    log.commit({ kind: 'network_create', id: networkId(3), spec: networkSpec('three') });
    log.commit({ kind: 'network_create', id: networkId(4), spec: networkSpec('four') });
    log.commit({ kind: 'network_remove', ref: networkId(4) });
    log.commit({ kind: 'attachment_remove', id: held.id as AttachmentId });
    log.commit({ kind: 'node_remove', nodeId: nodeId('b'), force: true });
    const far = await cluster.agent(a, { localManager: () => second.remote });
    t.equal(far.tables?.networks.size, 2, 'from disk');
    await until(
      'the changes arrive',
      DISPATCH_WAIT,
      () => far.tables?.networks.has(networkId(3)) === true,
    );
    t.strictSame([...(far.tables?.networks.keys() ?? [])].sort(), [networkId(1), networkId(3)]);
    t.equal(far.tables?.attachments.size, 0);
    t.notOk(far.tables?.nodes.has(nodeId('b')));
    t.match(second.dispatcher.stats(), { partialSends: 1, fullSends: 0 });
  });
});

t.test('an agent rejects a manager with an older state than its own', async (t) => {
  await Cluster.run(2, async (cluster) => {
    cluster.join(a);
    const [late, good] = cluster.managers;
    if (late === undefined || good === undefined) throw new Error('no managers');
    const first = await cluster.agent(a, { localManager: () => good.remote });
    await until('connected', DISPATCH_WAIT, () => first.connected);
    late.cut = true;
    cluster.log.commit({ kind: 'network_create', id: networkId(1), spec: networkSpec('n') });
    await until('the network arrives', DISPATCH_WAIT, () => first.tables?.networks.size === 1);
    await first.close();
    // Tries the outdated local manager first, then the other.
    const again = await cluster.agent(a, { localManager: () => late.remote });
    let smallest = 1;
    again.onChange(() => {
      smallest = Math.min(smallest, again.tables?.networks.size ?? 0);
    });
    await until('connected', DISPATCH_WAIT, () => again.connected);
    t.equal(cluster.managerOf(again).id, good.id);
    t.equal(late.dispatcher.stats().behind, 1);
    await again.close();
    // A manager that catches up in time is accepted.
    const third = await cluster.agent(a, { localManager: () => late.remote });
    setTimeout(() => {
      late.cut = false;
      late.apply();
    }, 300);
    third.onChange(() => {
      smallest = Math.min(smallest, third.tables?.networks.size ?? 0);
    });
    await until('connected', DISPATCH_WAIT, () => third.connected);
    t.equal(cluster.managerOf(third).id, late.id);
    t.equal(smallest, 1);
  });
});

t.test('without a quorum a session is provisional until it can be registered', async (t) => {
  const clock = useVirtualClock(t, { hasRealIo: true });
  await Cluster.run(2, async (cluster) => {
    cluster.join(a);
    cluster.log.commit({ kind: 'network_create', id: networkId(1), spec: networkSpec('n') });
    cluster.log.quorum = false;
    const session = await cluster.agent(a);
    await until('the network arrives', DISPATCH_WAIT, () => session.tables?.networks.size === 1);
    t.ok(session.connected && !session.hasQuorum);
    t.equal(cluster.log.state.row('node', a)?.state, 'unknown');
    const startMs = clock.nowMs;
    const request = { key: 'k', network: networkId(1), addresses: [], name: 'x', aliases: [] };
    await t.rejects(session.attach(request), { code: 'SWARM_NO_QUORUM' });
    t.ok(clock.nowMs - startMs < 2_000, 'rejected without waiting for a timeout');
    t.equal(cluster.managerOf(session).dispatcher.stats().provisionalSessions, 1);
    cluster.log.quorum = true;
    await until(
      'the session is registered',
      DISPATCH_WAIT,
      () => cluster.log.state.row('node', a)?.state === 'ready',
    );
    await until('the agent is notified', DISPATCH_WAIT, () => session.hasQuorum);
    t.match(await session.attach(request), { key: 'k' });
  });
});

t.test('an agent leaves a manager without quorum after three seconds', async (t) => {
  const clock = useVirtualClock(t, { hasRealIo: true });
  await Cluster.run(3, async (cluster) => {
    cluster.join(a);
    const session = await cluster.agent(a);
    await until('registered', DISPATCH_WAIT, () => session.hasQuorum);
    const first = cluster.managerOf(session);
    first.cut = true;
    first.dispatcher.setManagers(false, new Set());
    await until(
      'the agent is notified',
      { ...DISPATCH_WAIT, timeoutMs: 500 },
      () => !session.hasQuorum,
    );
    const startMs = clock.nowMs;
    await until(
      'another manager serves the agent',
      DISPATCH_WAIT,
      () => session.connected && session.remote?.port !== first.remote.port,
    );
    const tookMs = clock.nowMs - startMs;
    t.ok(tookMs > 2_500 && tookMs < 6_000, `${tookMs} ms`);
    await until(
      'the new session is registered',
      DISPATCH_WAIT,
      () => cluster.log.state.row('node', a)?.session?.manager !== first.id,
    );
    await until('with a quorum', DISPATCH_WAIT, () => session.hasQuorum);
  });
});

t.test(
  'an agent leaves a manager that gossip calls dead only if it does not respond',
  async (t) => {
    await Cluster.run(
      2,
      async (cluster) => {
        cluster.join(a);
        const session = await cluster.agent(a);
        await until('registered', DISPATCH_WAIT, () => session.hasQuorum);
        const first = cluster.managerOf(session);
        session.probe(HOST);
        // The answer to the probe comes before this one.
        await session.detach(newId());
        t.equal(cluster.managerOf(session), first);
        first.freeze();
        session.probe(HOST);
        await until(
          'another manager serves the agent',
          DISPATCH_WAIT,
          () => session.hasQuorum && cluster.managerOf(session) !== first,
        );
      },
      600_000,
    );
  },
);

t.test('a node that reports its shutdown is down, although its session is open', async (t) => {
  await Cluster.run(1, async (cluster) => {
    cluster.join(a);
    const session = await cluster.agent(a);
    await until('registered', DISPATCH_WAIT, () => session.hasQuorum);
    await session.reportShutdown(8_000);
    await session.detach(newId());
    t.match(cluster.log.state.row('node', a), {
      state: 'down',
      stateMessage: NODE_SHUT_DOWN_MESSAGE,
    });
  });
});

t.test('a manager that does not know a new node yet does not report it as removed', async (t) => {
  await Cluster.run(1, async (cluster) => {
    const [manager] = cluster.managers;
    if (manager === undefined) throw new Error('no manager');
    manager.cut = true;
    cluster.join(a);
    const session = await cluster.agent(a);
    await until('rejected twice', DISPATCH_WAIT, () => manager.dispatcher.stats().behind > 1);
    t.equal(session.ended, undefined);
    manager.cut = false;
    manager.apply();
    await until('accepted', DISPATCH_WAIT, () => session.connected);
  });
});

t.test('any manager tells a removed node that it was removed', async () => {
  await Cluster.run(2, async (cluster) => {
    cluster.join(a);
    const session = await cluster.agent(a);
    await until('connected', DISPATCH_WAIT, () => session.connected);
    cluster.log.commit({ kind: 'node_remove', nodeId: a, force: true });
    await until('the session ends', DISPATCH_WAIT, () => session.ended === 'removed');
    const again = await cluster.agent(a);
    await until('the next session ends too', DISPATCH_WAIT, () => again.ended === 'removed');
  });
});

t.test('an agent is accepted after the clock of its host went back', async () => {
  await Cluster.run(1, async (cluster) => {
    cluster.join(a);
    const number = Date.now() + 86_400_000;
    cluster.log.commit({
      kind: 'node_observe',
      nodeId: a,
      observation: { session: { manager: nodeId('m0'), number } },
    });
    const session = await cluster.agent(a);
    await until('connected', DISPATCH_WAIT, () => session.connected);
    await until(
      'registered with a higher number',
      DISPATCH_WAIT,
      () => cluster.log.state.row('node', a)?.session?.number === number + 1,
    );
  });
});

t.test('of two agents with the same identity the later one keeps the session', async (t) => {
  await Cluster.run(2, async (cluster) => {
    cluster.join(a);
    const [x, y] = cluster.managers;
    if (x === undefined || y === undefined) throw new Error('no managers');
    const first = await cluster.agent(a, { localManager: () => x.remote });
    await until('the first is connected', DISPATCH_WAIT, () => first.connected);
    const second = await cluster.agent(a, { localManager: () => y.remote });
    await until('the second is connected', DISPATCH_WAIT, () => second.connected);
    await until('the first is disconnected', DISPATCH_WAIT, () => !first.connected);
    // An ordinary retry would come within this time.
    await sleep(300);
    t.ok(second.connected);
    t.notOk(first.connected);
  });
});

t.test('an agent finds managers with new addresses through gossip, and saves them', async (t) => {
  await Cluster.run(1, async (cluster) => {
    cluster.join(a);
    const [old] = cluster.managers;
    if (old === undefined) throw new Error('no manager');
    const extra: { address: string; port: number }[] = [];
    let rounds = 0;
    const extraManagers = () => {
      rounds++;
      return extra;
    };
    const session = await cluster.agent(a, { extraManagers });
    await until('connected', DISPATCH_WAIT, () => session.connected);
    await cluster.stop(old);
    const moved = await cluster.start(old.id);
    rounds = 0;
    await until('the known addresses have failed', DISPATCH_WAIT, () => rounds >= 2);
    t.notOk(session.connected);
    extra.push(moved.remote);
    await until('connected again', DISPATCH_WAIT, () => session.connected);
    const listed = () => session.tables?.cluster.managers ?? [];
    await until(
      'the new address arrives',
      DISPATCH_WAIT,
      () => listed()[0]?.port === moved.remote.port,
    );
    t.strictSame(listed(), [moved.remote]);
    await session.close();
    const again = await cluster.agent(a, { managers: [{ address: HOST, port: 1 }] });
    await until('connected with the saved address', DISPATCH_WAIT, () => again.connected);
  });
});

t.test('a node receives its new role; `reopen` connects to the same manager', async (t) => {
  await Cluster.run(1, async (cluster) => {
    cluster.join(a);
    const session = await cluster.agent(a);
    const role = () => session.tables?.nodes.get(a)?.role;
    await until('the assignments arrive', DISPATCH_WAIT, () => role() === 'worker');
    const row = cluster.log.state.row('node', a);
    if (row === undefined) throw new Error('no node');
    cluster.log.commit({
      kind: 'node_update',
      nodeId: a,
      version: row.version,
      spec: { ...row.spec, role: 'manager' },
    });
    await until('the new role arrives', DISPATCH_WAIT, () => role() === 'manager');
    const { port } = cluster.managerOf(session).remote;
    session.reopen();
    await until('disconnected', DISPATCH_WAIT, () => !session.connected);
    await until('connected again', DISPATCH_WAIT, () => session.connected);
    t.equal(session.remote?.port, port);
  });
});

t.test('assignments survive the loss of all managers and a restart of the agent', async (t) => {
  await Cluster.run(
    2,
    async (cluster) => {
      cluster.join(a);
      const session = await cluster.agent(a);
      await until('connected', DISPATCH_WAIT, () => session.connected);
      cluster.log.commit({ kind: 'network_create', id: networkId(1), spec: networkSpec('n') });
      cluster.log.commit({
        kind: 'attachment_create',
        id: attachmentId(1),
        nodeId: a,
        request: { key: 'k', network: networkId(1), addresses: [], name: 'x', aliases: [] },
      });
      await until(
        'the attachment arrives',
        DISPATCH_WAIT,
        () => session.tables?.attachments.size === 1,
      );
      const ids = cluster.managers.map(({ id }) => id);
      for (const manager of [...cluster.managers]) await cluster.stop(manager, 'kill');
      // The outage lasts more than three heartbeat periods.
      await sleep(1_000);
      t.equal(session.tables?.attachments.size, 1);
      t.equal(session.ended, undefined);
      const extra = [];
      for (const id of ids) extra.push((await cluster.start(id)).remote);
      await session.close();
      const back = await cluster.agent(a, { managers: extra });
      await until('connected again', DISPATCH_WAIT, () => back.connected);
      t.equal(back.tables?.attachments.size, 1);
    },
    300,
  );
});

t.test('a node that leaves a metered uplink within a session stays ready', async (t) => {
  useVirtualClock(t, { hasRealIo: true });
  await Cluster.run(
    1,
    async (cluster) => {
      cluster.join(a);
      let engineLabels: Record<string, string> = { 'shoal.link-profile': 'wan' };
      const session = await cluster.agent(a, {
        registration: () => ({
          ...REGISTRATION,
          description: { ...REGISTRATION.description, engineLabels },
        }),
      });
      const row = () => cluster.log.state.row('node', a);
      await until('the node is ready', DISPATCH_WAIT, () => row()?.state === 'ready');
      await sleep(1_000);
      const before = row()?.session;
      engineLabels = {};
      session.refreshRegistration();
      await sleep(4_000);
      t.strictSame(
        [row()?.description.engineLabels, row()?.state, row()?.session],
        [{}, 'ready', before],
      );
    },
    500,
  );
});
