import { randomBytes } from 'node:crypto';
import t from 'tap';
import { makeIdentity, rawPublicKeyOf } from '../../../src/control/identity/index.ts';
import { issueNodeCertificate } from '../../../src/control/identity/io/authority.ts';
import { authorizePeer } from '../../../src/control/identity/io/peer-authorizer.ts';
import { connectTls } from '../../../src/control/transport/connect.ts';
import { canDialManager } from '../../../src/control/transport/dial-check.ts';
import { Listener } from '../../../src/control/transport/listener.ts';
import { ALPN_CA } from '../../../src/control/wire/protocol.ts';
import type { NodeRole } from '../../../src/model/swarm-model.ts';
import { until } from '../../support/until.ts';
import { NOW_MS, rootOf } from '../identity/roots.ts';
import { clusterId, DAY_MS, HOST } from '../identity/world.ts';
import { nodeId, silent } from '../support.ts';

const EXPIRED = { fromMs: NOW_MS - 400 * DAY_MS, toMs: NOW_MS - 300 * DAY_MS };
// Both have the same name, as the roots of one swarm do.
const [trusted, retired] = [await rootOf(EXPIRED), await rootOf(EXPIRED)];
const caPem = trusted.certPem;

async function issue(root: typeof trusted, role: NodeRole, atMs = NOW_MS) {
  const seed = randomBytes(32);
  const certPem = await issueNodeCertificate(
    { caPem: root.certPem, caKeyPem: root.keyPem },
    { nodeId: nodeId(1), clusterId, role, publicKey: rawPublicKeyOf(seed), atMs, lifeMs: DAY_MS },
  );
  return makeIdentity(seed, certPem, root.certPem)!;
}

/** Returns what a client and a server that trust only `trusted` make of a peer with this identity. */
async function judge(identity: Awaited<ReturnType<typeof issue>>, isRemoved = false) {
  const { keyPem, certPem } = identity;
  const verdicts: string[] = [];
  const listener = await Listener.open({
    ...{ keyPem, certPem, caPem, log: silent, protocols: [ALPN_CA] },
    listen: { address: HOST, port: 0 },
    onSocket(socket) {
      const rule = { trust: caPem, clusterId, isRemoved: () => isRemoved, nowMs: Date.now() };
      const result = authorizePeer(socket, { ...rule, needRole: 'manager' });
      verdicts.push('ok' in result ? 'accepted' : result.refused);
      socket.destroy();
    },
  });
  const options = { remote: { address: HOST, port: listener.port }, timeoutMs: 10_000 };
  const client = await connectTls({ ...options, alpn: ALPN_CA, keyPem, certPem });
  const asClient = await until('a verdict', 10_000, () => verdicts[0]);
  client.destroy();
  const asServer = await connectTls({ ...options, alpn: ALPN_CA, caPem }).then(
    (socket) => socket.destroy() && 'accepted',
    (error: Error) => /has expired|does not belong/.exec(error.message)?.[0],
  );
  const isReached = await canDialManager({ ...options, caPem });
  await listener.close(0);
  return [asClient, asServer, isReached];
}

t.test('an expired root CA admits only what a valid one would', async (t) => {
  const manager = await issue(trusted, 'manager');
  t.strictSame(await judge(manager), ['accepted', 'accepted', true]);
  t.equal((await judge(manager, true))[0], 'removed');
  t.strictSame(
    await judge(await issue(retired, 'manager')),
    ['foreign_ca', 'does not belong', false],
    'a root CA that was rotated away',
  );
  t.strictSame(
    await judge(await issue(trusted, 'worker')),
    ['wrong_role', 'does not belong', false],
    'a worker',
  );
  t.strictSame(
    await judge(await issue(trusted, 'manager', NOW_MS - 2 * DAY_MS)),
    ['expired', 'has expired', true],
    'an expired certificate is refused, but shows that the manager can be dialled',
  );
});
