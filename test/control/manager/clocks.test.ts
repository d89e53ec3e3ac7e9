import t from 'tap';
import { rawPublicKeyOf } from '../../../src/control/identity/index.ts';
import {
  createAuthority,
  issueNodeCertificate,
} from '../../../src/control/identity/io/authority.ts';
import { createManager, type joinSwarm } from '../../../src/control/index.ts';
import { connectTls } from '../../../src/control/transport/connect.ts';
import { Listener } from '../../../src/control/transport/listener.ts';
import { until } from '../../support/until.ts';
import { REGISTRATION, silent } from '../support.ts';
import { HOST, MANAGER_WAIT, World } from './managers.ts';

const DAY_MS = 86_400_000;

/** Joins a new swarm whose manager's clock is ahead by `days`. */
async function joinSkewed(
  world: World,
  days: number,
  work: (joined: ReturnType<typeof joinSwarm>) => Promise<unknown>,
) {
  world.aheadMs = days * DAY_MS;
  const { manager } = await createManager({
    ...world.place(world.folder('skewed')),
    node: REGISTRATION,
  });
  const remotes = [{ address: HOST, port: manager.group.listener.port }];
  await work(world.join(manager.cluster().joinTokens.worker, { remotes }).done).finally(() =>
    manager.close(),
  );
}

for (const [days, problem] of [
  [1, '24 h behind'],
  [-1, '24 h ahead of'],
  [3650, '3650 days behind'],
  [-85, '85 days ahead of'],
] as const)
  t.test(`a node whose clock is ${problem} the manager's joins, and says so`, (t) =>
    World.run({}, (world) =>
      joinSkewed(world, days, async (joined) => {
        const { identity, managers } = await joined;
        const session = await world.session(identity, world.folder('worker'), managers);
        await session.firstAssignments(20_000);
        t.match(session.clock.problem?.text, `the clock of this node is ${problem} the manager's`);
        t.equal(world.logged(/clock skew detected/).length, 1);
      }),
    ),
  );

t.test('a node to which the manager appears expired does not join, and says why', (t) =>
  World.run({}, (world) =>
    joinSkewed(world, -100, (joined) =>
      t.rejects(joined, /clock of this node is 100 days ahead of/),
    ),
  ),
);

t.test(
  'a node whose clock stood still for years renews its certificate, unless it was removed',
  (t) =>
    World.run({}, async (world) => {
      const [kept, removed] = [await world.worker(), await world.worker()];
      await Promise.all([kept.session.close(), removed.session.close()]);
      await world.manager.removeNode(removed.identity.nodeId, true);
      world.aheadMs = 1000 * DAY_MS;
      const session = await world.session(kept.identity, kept.dataDir);
      await until('connected', { ...MANAGER_WAIT, timeoutMs: 30_000 }, () => session.connected);
      t.ok(session.identity.expiresAtMs > Date.now() + world.aheadMs);
      const refused = await world.session(removed.identity, removed.dataDir);
      await until(
        'refused',
        { ...MANAGER_WAIT, timeoutMs: 30_000 },
        () => refused.ended === 'removed',
      );
    }),
);

t.test("of certificates outside their validity only a manager's future one is accepted", (t) =>
  World.run({}, async ({ first: { identity } }) => {
    const [own, foreign] = [await createAuthority(Date.now()), await createAuthority(Date.now())];
    const accepted: string[] = [];
    for (const [name, authority] of Object.entries({ own, foreign }))
      for (const role of ['manager', 'worker'] as const)
        for (const days of [-2, 0, 2]) {
          const leaf = await issueNodeCertificate(authority, {
            ...identity,
            role,
            publicKey: rawPublicKeyOf(identity.seed),
            atMs: Date.now() + days * DAY_MS,
            lifeMs: DAY_MS,
          });
          const listener = await Listener.open({
            listen: { address: HOST, port: 0 },
            keyPem: identity.keyPem,
            certPem: leaf,
            caPem: authority.caPem,
            log: silent,
            protocols: ['test'],
            onSocket: (socket) => socket.on('error', () => {}),
          });
          const remote = { address: HOST, port: listener.port };
          const socket = await connectTls({
            remote,
            alpn: 'test',
            caPem: own.caPem,
            timeoutMs: 20_000,
          }).catch(() => {});
          if (socket) accepted.push(`${name} ${role} ${days}`);
          socket?.destroy();
          await listener.close(0);
        }
    t.strictSame(accepted, ['own manager 0', 'own manager 2']);
  }),
);
