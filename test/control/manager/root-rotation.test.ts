import t from 'tap';
import { until } from '../../support/until.ts';
import { networkSpec } from '../support.ts';
import { MANAGER_WAIT, overlaysOf, World } from './managers.ts';

t.test('the root CA is replaced without interruption', async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    for (const host of world.hosts) await (await host.openSession()).firstAssignments(5_000);
    const workers = [await world.worker(), await world.worker()];
    await until('all nodes are ready', MANAGER_WAIT, () =>
      world.manager.nodes().every((node) => node.state === 'ready'),
    );
    const before = world.manager.cluster();
    const written: string[] = [];
    let rotating = true;
    const writer = (async () => {
      for (let i = 0; rotating; i++) {
        const host = world.hostAt(i % 3);
        written.push((await host.manager.createNetwork(networkSpec(`n${i}`))).id);
      }
    })();

    const { version, spec } = before;
    await world.hostAt(1).manager.updateCluster(version, spec, { rootCa: true });
    await until('the rotation has finished', MANAGER_WAIT, () =>
      world.hosts.every(({ manager }) => {
        const { rootRotationInProgress, rootCaPem } = manager.cluster();
        return !rootRotationInProgress && rootCaPem !== before.rootCaPem;
      }),
    );
    rotating = false;
    await writer;
    t.ok(written.length > 0, `${written.length} writes during the rotation`);
    const { rootCaPem, joinTokens, certIssuerPublicKey } = world.manager.cluster();
    t.not(joinTokens.worker, before.joinTokens.worker);
    const nodes = [
      ...workers.map(({ session }) => session.identity),
      ...world.hosts.map((s) => s.identity),
    ];
    for (const identity of nodes) t.equal(identity.issuer.publicKey, certIssuerPublicKey);
    await until('all are connected', MANAGER_WAIT, () =>
      workers.every(({ session }) => session.connected),
    );
    await until('all nodes trust only the new root CA', MANAGER_WAIT, () =>
      workers.every(({ session }) => session.identity.caPem === rootCaPem),
    );

    await t.rejects(world.join(before.joinTokens.worker).within(5_000), {
      code: 'SWARM_CA_MISMATCH',
    });
    await world.join(joinTokens.worker).within(5_000);
    const { leader } = world;
    await leader.close();
    await until('a new leader is elected', MANAGER_WAIT, () =>
      world.running.some((host) => host.isLeader),
    );
    await leader.reopen();
    await until(
      'the old leader has caught up',
      MANAGER_WAIT,
      () => overlaysOf(leader.manager).length === written.length,
    );
    t.ok(await leader.manager.createNetwork(networkSpec('after')));
  });
});
