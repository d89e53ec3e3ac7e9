import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import t from 'tap';
import {
  issueCertificate,
  loadIdentity,
  rawPublicKeyOf,
} from '../../../src/control/identity/index.ts';
import type { ClusterId } from '../../../src/model/swarm-model.ts';
import { nodeId } from '../support.ts';
import { CaWorld, clusterId, DAY_MS } from './world.ts';

t.test('a wrong certificate in a renewal never replaces the saved identity', async (t) => {
  await CaWorld.run(async (world) => {
    const identity = await world.renew(await world.joined());
    const savedPem = async () => (await loadIdentity(join(world.dir, identity.nodeId)))?.certPem;
    const renewWith = (change: Partial<Parameters<typeof issueCertificate>[1]>) => {
      const common = { clusterId, atMs: Date.now(), lifeMs: DAY_MS };
      world.issue = (id, role, publicKey) =>
        issueCertificate(world.state, { ...common, nodeId: id, role, publicKey, ...change });
      return world.renew(identity);
    };
    for (const [change, message] of [
      [{ nodeId: nodeId('other') }, /for a different node/],
      [{ clusterId: 'c'.repeat(25) as ClusterId }, /for a different node/],
      [{ publicKey: rawPublicKeyOf(randomBytes(32)) }, /no valid certificate/],
    ] as const) {
      await t.rejects(renewWith(change), message);
      t.equal(await savedPem(), identity.certPem, Object.keys(change).join());
    }
    const renewed = await renewWith({});
    t.not(renewed.certPem, identity.certPem);
    t.equal(await savedPem(), renewed.certPem, 'a correct one does');
  });
});
