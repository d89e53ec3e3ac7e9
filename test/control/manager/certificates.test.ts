import { join } from 'node:path';
import t from 'tap';
import {
  issueCertificate,
  makeIdentity,
  rawPublicKeyOf,
} from '../../../src/control/identity/index.ts';
import {
  createManager,
  loadIdentity,
  ManagerSession,
  openManager,
  openVault,
} from '../../../src/control/index.ts';
import { until } from '../../support/until.ts';
import { REGISTRATION, silent, withFolder } from '../support.ts';
import { HOST, MANAGER_WAIT, startJoin, World } from './managers.ts';

const DAY_MS = 86_400_000;

t.test('an old certificate is renewed when the session opens', async (t) => {
  await World.run({}, async (world) => {
    const { identity, session, dataDir } = await world.worker();
    await session.close();
    // Renewal is due after half of the lifetime.
    const aged = {
      ...identity,
      notBeforeMs: Date.now() - 80 * DAY_MS,
      expiresAtMs: Date.now() + DAY_MS,
    };
    const renewing = await world.session(aged, dataDir);
    await until('connected', MANAGER_WAIT, () => renewing.connected);
    t.not(renewing.identity.certPem, identity.certPem);
    t.equal(renewing.identity.nodeId, identity.nodeId);
    t.equal(renewing.identity.peerId, identity.peerId, 'the key is kept');
    t.equal((await loadIdentity(dataDir))?.certPem, renewing.identity.certPem);
    await world.manager.removeNode(identity.nodeId, true);
    await until('the session ends', MANAGER_WAIT, () => renewing.ended === 'removed');
    const rejected = await world.session(aged, dataDir);
    await until('the renewal is refused', MANAGER_WAIT, () => rejected.ended === 'removed');
  });
});

t.test('a swarm restarts after all its certificates have expired', async (t) => {
  await withFolder(async (dir) => {
    const past = () => Date.now() - 200 * DAY_MS;
    const place = {
      dataDir: join(dir, 'manager'),
      listen: { address: HOST, port: 0 },
      advertise: { address: HOST, port: 0 },
      log: silent,
      onFatal: (error: Error) => t.fail(error),
    };
    const created = await createManager({ ...place, node: REGISTRATION, now: past });
    await created.manager.close();
    t.ok(created.identity.expiresAtMs < Date.now());
    const vault = await openVault(place.dataDir);
    const { manager } = await openManager({ ...place, identity: created.identity, vault });
    const own = await ManagerSession.open({
      ...place,
      identity: created.identity,
      managers: [manager.group.advertised],
      localGroup: () => manager.group,
      registration: () => REGISTRATION,
    });
    await until('the manager serves its own node', MANAGER_WAIT, () => own.connected);
    t.ok(manager.group.identity.expiresAtMs > Date.now(), 'the manager renewed its certificate');
    t.equal((await loadIdentity(place.dataDir))?.certPem, manager.group.identity.certPem);

    const dataDir = join(dir, 'worker');
    const joined = await startJoin({
      token: manager.cluster().joinTokens.worker,
      remotes: [{ address: HOST, port: manager.group.listener.port }],
      node: REGISTRATION,
      dataDir,
      log: silent,
    }).within(5_000);
    const { nodeId, clusterId, seed } = joined.identity;
    // `joinSwarm` uses the current time, so the expired certificate is issued here.
    const { certPem, caPem } = await issueCertificate(manager.group.ca, {
      nodeId,
      clusterId,
      role: 'worker',
      publicKey: rawPublicKeyOf(seed),
      atMs: past(),
      lifeMs: 90 * DAY_MS,
    });
    const expired = makeIdentity(seed, certPem, caPem);
    if (expired === undefined) throw new Error('no identity');
    t.ok(expired.expiresAtMs < Date.now());
    const session = await ManagerSession.open({
      identity: expired,
      managers: [{ address: HOST, port: manager.group.listener.port }],
      registration: () => REGISTRATION,
      dataDir,
      log: silent,
    });
    await until('connected', MANAGER_WAIT, () => session.connected);
    t.ok(session.identity.expiresAtMs > Date.now());
    await Promise.all([session.close(), own.close()]);
    await manager.close();
  });
});
