import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import t from 'tap';
import { issuingRoot } from '../../../src/control/identity/core/ca-state.ts';
import {
  type CaState,
  createAuthority,
  initialCaState,
  refuseExternalCas,
  startRotation,
} from '../../../src/control/identity/index.ts';
import type { GivenRoot } from '../../../src/model/swarm-requests.ts';
import { NOW_MS, rootOf } from './roots.ts';
import { CaWorld, codeOf, DAY_MS } from './world.ts';

async function refusalOf(state: CaState, given: GivenRoot): Promise<string> {
  try {
    await startRotation(state, { atMs: NOW_MS, forceRotate: 1, given });
    return 'accepted';
  } catch (error) {
    return `${(error as { code: string }).code}: ${(error as Error).message}`;
  }
}

t.test('a given root CA is accepted only if all peers can use it', async (t) => {
  const state = initialCaState(await createAuthority(NOW_MS));
  const good = await rootOf();
  const other = await rootOf();
  const old = createPrivateKey(good.keyPem);
  const locked = old.export({
    format: 'pem',
    type: 'pkcs8',
    cipher: 'aes-256-cbc',
    passphrase: 'x',
  });
  const ed25519 = generateKeyPairSync('ed25519').privateKey.export({
    format: 'pem',
    type: 'pkcs8',
  });
  const cases: readonly (readonly [string, GivenRoot, RegExp])[] = [
    ['P-256', good, /^accepted$/],
    ['SEC 1', { ...good, keyPem: `${old.export({ format: 'pem', type: 'sec1' })}` }, /^accepted$/],
    ['P-521', await rootOf({ curve: 'P-521' }), /^accepted$/],
    ['text around it', { ...good, certPem: `subject=us\n${good.certPem}\n` }, /^accepted$/],
    ['nonsense', { ...good, certPem: 'x' }, /^SWARM_INVALID: .* is not a PEM certificate$/],
    ['two', { ...good, certPem: good.certPem + other.certPem }, /INVALID: .* multiple/],
    ['no key', { certPem: good.certPem }, /^SWARM_UNSUPPORTED: .*external CA/],
    ['empty key', { certPem: good.certPem, keyPem: ' \n' }, /^SWARM_UNSUPPORTED/],
    ['wrong key', { ...good, keyPem: other.keyPem }, /INVALID: .* match the key$/],
    ['broken key', { ...good, keyPem: 'key' }, /INVALID: .* cannot be read/],
    ['locked key', { ...good, keyPem: `${locked}` }, /INVALID: .* cannot be read/],
    ['odd key', { ...good, keyPem: `${ed25519}` }, /INVALID: .* neither ECDSA/],
    ['weak key', await rootOf({ rsaBits: 1_024 }), /INVALID: .* neither ECDSA/],
    ['no CA', await rootOf({ isCa: false }), /INVALID: .* is not a CA certificate$/],
    ['no root', await rootOf({ issuer: 'CN=above' }), /INVALID: .* is not a root certificate$/],
    ['no key id', await rootOf({ keyId: false }), /INVALID: .* no subject key identifier$/],
    ['short path', await rootOf({ pathLength: 0 }), /INVALID: .* path length is 0/],
    ['expired', await rootOf({ toMs: NOW_MS - 1_000 }), /INVALID: .* has expired$/],
    ['early', await rootOf({ fromMs: NOW_MS + DAY_MS }), /INVALID: .* not valid yet$/],
  ];
  for (const [name, given, want] of cases) t.match(await refusalOf(state, given), want, name);
});

t.test('the same root CA again continues the rotation', async (t) => {
  const state = initialCaState(await createAuthority(NOW_MS));
  const given = await rootOf();
  const once = await startRotation(state, { atMs: NOW_MS, forceRotate: 1, given });
  const twice = await startRotation(once, { atMs: NOW_MS + 1, forceRotate: 2, given });
  t.strictSame(twice, { ...once, forceRotate: 2 });
  t.equal(issuingRoot(twice).rootPem, given.certPem);
});

t.test(
  'rotations between RSA, P-384 and generated root CAs keep all nodes connected',
  async (t) => {
    const kinds = [await rootOf({ rsaBits: 2_048 }), await rootOf({ curve: 'P-384' }), undefined];
    await CaWorld.run(async (world) => {
      let node = await world.joined();
      const offline = await world.joined();
      for (const given of kinds) {
        await world.startRotation(given);
        t.equal(await world.visit(node), `worker ${node.nodeId}`);
        node = await world.renew(node);
        t.equal(await world.visit(node), `worker ${node.nodeId}`);
        if (given !== undefined)
          t.ok(node.expiresAtMs <= NOW_MS + 30 * DAY_MS, 'expires with its root CA');
        world.finishRotation();
        await world.renewManager();
        t.equal(await world.visit(node), `worker ${node.nodeId}`);
        node = await world.renew(node);
      }
      t.equal(await world.visit(offline), 'foreign_ca');
      t.equal((await world.renew(offline)).caPem, node.caPem);
    });
  },
);

t.test('external CAs are not supported', async (t) => {
  refuseExternalCas([]);
  const external = { protocol: 'cfssl', url: 'https://ca', options: {}, caCertPem: '' };
  t.equal(
    await codeOf(Promise.resolve().then(() => refuseExternalCas([external]))),
    'SWARM_UNSUPPORTED',
  );
});
