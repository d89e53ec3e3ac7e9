import { randomBytes } from 'node:crypto';
import t from 'tap';
import {
  cancelRotation,
  graceRoots,
  issuingRoot,
} from '../../../src/control/identity/core/ca-state.ts';
import {
  adoptTrust,
  issueCertificate,
  listUnrotated,
  makeIdentity,
  type NodeIdentity,
  newJoinToken,
  parseCaState,
  publicTrust,
  rawPublicKeyOf,
  renewalReason,
  rotationDelayMs,
  trustBundle,
} from '../../../src/control/identity/index.ts';
import { digestOf } from '../../../src/control/transport/certificates.ts';
import { pemBlocks } from '../../../src/control/wire/pem.ts';
import { CaWorld, clusterId, codeOf, DAY_MS } from './world.ts';

const waiting = (world: CaWorld, ...nodes: NodeIdentity[]) =>
  listUnrotated(
    world.state,
    nodes.map(({ nodeId, issuer }) => ({ nodeId, issuerPublicKey: issuer.publicKey })),
  );

const reasonToRenew = (identity: NodeIdentity, world: CaWorld) =>
  renewalReason(identity, {
    nowMs: Date.now(),
    fraction: 0.5,
    role: world.members.get(identity.nodeId)?.role,
    caPem: trustBundle(world.state),
  });

t.test('all nodes stay connected during a rotation', async (t) => {
  await CaWorld.run(async (world) => {
    const [early, late] = [await world.joined(), await world.joined()];
    const firstRoot = world.state.rootPem;
    t.equal(reasonToRenew(early, world), undefined);

    await world.startRotation();
    t.equal(world.state.rootPem, firstRoot, 'the old root CA until the end of the rotation');
    t.equal(pemBlocks(trustBundle(world.state)).length, 2);
    t.equal(waiting(world, world.identity, early, late).length, 2);
    t.match(await publicTrust(world.state), {
      rootCaPem: firstRoot,
      certIssuerPublicKey: world.identity.issuer.publicKey,
      rootRotationInProgress: true,
    });
    t.equal(await world.visit(early), `worker ${early.nodeId}`, 'an old certificate is accepted');
    t.equal(reasonToRenew(early, world), 'root');

    const renewed = await world.renew(early);
    t.equal(renewed.nodeId, early.nodeId);
    t.strictSame(pemBlocks(renewed.certPem).length, 2, 'with the cross-signed root CA');
    t.equal(renewed.caPem, trustBundle(world.state), 'the node trusts both root CAs');
    t.equal(reasonToRenew(renewed, world), undefined);
    t.equal(await world.visit(renewed), `worker ${early.nodeId}`);
    t.strictSame(waiting(world, world.identity, renewed, late), [late.nodeId]);
    t.ok(
      makeIdentity(renewed.seed, renewed.certPem, firstRoot),
      'accepted by peers that trust only the old root CA',
    );

    const lateRenewed = await world.renew(late);
    t.strictSame(waiting(world, world.identity, renewed, lateRenewed), []);
    world.finishRotation();
    await world.renewManager();
    t.not(world.state.rootPem, firstRoot);
    t.equal(trustBundle(world.state), world.state.rootPem);
    t.equal(await world.visit(renewed), `worker ${early.nodeId}`);
    const adopted = adoptTrust(renewed, trustBundle(world.state));
    t.equal(adopted?.caPem, world.state.rootPem, 'the old root CA is dropped without a renewal');
    if (adopted === undefined) return;
    t.equal(reasonToRenew(adopted, world), undefined);
    t.equal(await world.visit(adopted), `worker ${early.nodeId}`);
    t.equal((await world.renew(adopted)).nodeId, early.nodeId);
    t.equal(await world.visit(late), 'foreign_ca', 'the old certificate is rejected');
    t.equal(adoptTrust(late, world.state.rootPem), undefined);
    t.strictSame(parseCaState(JSON.parse(JSON.stringify(world.state))), world.state);
  });
});

t.test('nodes can join before, during and after a rotation', async (t) => {
  await CaWorld.run(async (world) => {
    const old = world.tokens.worker;
    await world.startRotation();
    t.equal(old, world.tokens.worker);
    const during = await world.joined();
    t.equal(during.caPem, trustBundle(world.state));
    t.equal(await world.visit(during), `worker ${during.nodeId}`);
    const rotated = newJoinToken(trustBundle(world.state));
    t.equal(rotated.slice(0, 59), old.slice(0, 59), 'new tokens name the old root CA');
    world.finishRotation();
    await world.renewManager();
    t.not(world.tokens.worker.slice(0, 59), old.slice(0, 59));
    t.equal(await codeOf(world.join(old)), 'SWARM_CA_MISMATCH');
    const after = await world.joined();
    t.equal(after.caPem, world.state.rootPem);
    t.equal(await world.visit(after), `worker ${after.nodeId}`);
  });
});

t.test('a node that was offline during two rotations can renew its certificate', async (t) => {
  await CaWorld.run(async (world) => {
    const [offline, other] = [await world.joined(), await world.joined()];
    for (const _ of [1, 2]) {
      await world.startRotation();
      world.finishRotation();
      await world.renewManager();
    }
    t.equal(graceRoots(world.state, Date.now()).length, 2);
    t.equal(
      pemBlocks(world.identity.certPem).length,
      3,
      'with intermediates for the retired root CAs',
    );
    t.equal(await world.visit(offline), 'foreign_ca', 'rejected before the renewal');
    const renewed = await world.renew(offline);
    t.equal(renewed.nodeId, offline.nodeId);
    t.equal(renewed.caPem, world.state.rootPem);
    t.equal(pemBlocks(renewed.certPem).length, 1, 'workers have no intermediates');
    t.equal(await world.visit(renewed), `worker ${offline.nodeId}`);

    world.aheadMs = 367 * DAY_MS;
    t.equal(graceRoots(world.state, Date.now() + world.aheadMs).length, 0);
    const shownBefore = world.ca.stats().refused.foreign_ca;
    t.equal(await codeOf(world.renew(other)), 'SWARM_TOKEN_REFUSED', 'too late');
    t.equal(world.ca.stats().refused.foreign_ca, shownBefore + 1);
    await world.renewManager();
    t.equal(pemBlocks(world.identity.certPem).length, 1);
    t.match(
      await codeOf(world.renew(other)),
      /CERT|SIGNATURE|ISSUER/,
      'the manager is not accepted either',
    );
  });
});

t.test('certificates from a stolen retired root CA are rejected', async (t) => {
  await CaWorld.run(async (world) => {
    const victim = await world.joined();
    const stolen = world.state;
    await world.startRotation();
    await world.renew(victim);
    world.finishRotation();
    const seed = randomBytes(32);
    const forged = await issueCertificate(stolen, {
      nodeId: victim.nodeId,
      clusterId,
      role: 'manager',
      publicKey: rawPublicKeyOf(seed),
      atMs: Date.now(),
      lifeMs: DAY_MS,
    });
    const attacker = makeIdentity(seed, forged.certPem, stolen.rootPem);
    if (attacker === undefined) throw new Error('no identity');
    t.equal(await world.visit(attacker), 'foreign_ca');
    t.equal(await codeOf(world.renew(attacker)), 'SWARM_TOKEN_REFUSED');
    t.equal(world.ca.stats().refused.wrong_key, 1);
    await world.renewManager();
    const current = await world.joined();
    t.equal(
      adoptTrust(current, stolen.rootPem),
      undefined,
      'nodes do not return to a retired root CA',
    );
  });
});

t.test('a rotation can be replaced or cancelled', async (t) => {
  await CaWorld.run(async (world) => {
    const first = await world.joined();
    const firstRoot = world.state.rootPem;
    await world.startRotation();
    const replacedRoot = issuingRoot(world.state);
    const replaced = await world.renew(first);
    await world.startRotation();
    t.notMatch(replacedRoot, issuingRoot(world.state));
    t.equal(pemBlocks(trustBundle(world.state)).length, 2, 'the replaced root CA is not trusted');
    t.equal(
      await world.visit(replaced),
      `worker ${first.nodeId}`,
      'its certificates are accepted through the cross-signed root CA',
    );
    t.equal(reasonToRenew(replaced, world), 'root');
    t.strictSame(waiting(world, replaced), [first.nodeId]);
    const second = await world.renew(replaced);
    t.strictSame(waiting(world, second), []);

    await world.startRotation({ certPem: firstRoot, keyPem: world.state.rootKeyPem });
    t.equal(world.state.rotation, undefined, 'the current root CA as `given` cancels the rotation');
    t.equal(world.state.forceRotate, 3);
    t.equal(await world.visit(second), `worker ${first.nodeId}`);
    const back = adoptTrust(second, trustBundle(world.state));
    t.equal(back && reasonToRenew(back, world), 'root');
    t.equal((await world.renew(second)).caPem, firstRoot);
    t.strictSame(cancelRotation(world.state), world.state);
  });
});

t.test('the digest of a bundle is that of its first certificate', async (t) => {
  await CaWorld.run(async (world) => {
    await world.startRotation();
    t.equal(digestOf(trustBundle(world.state)), digestOf(world.state.rootPem));
  });
});

t.test('renewals during a rotation are spread over time', async (t) => {
  t.equal(rotationDelayMs(3, 0.5), 6);
  t.equal(rotationDelayMs(1_000, 1), 4_000);
  t.equal(rotationDelayMs(1_000_000, 1), 60_000);
});
