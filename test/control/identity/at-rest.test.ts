import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import {
  createAuthority,
  loadIdentity,
  makeIdentity,
  type NodeIdentity,
  rawPublicKeyOf,
  rewrapIdentity,
  saveIdentity,
} from '../../../src/control/identity/index.ts';
import { issueNodeCertificate } from '../../../src/control/identity/io/authority.ts';
import type { Unwrap, Wrap } from '../../../src/control/identity/io/identity.ts';
import { loadedBy, openVault, savedBy } from '../../../src/control/manager/manager-disk.ts';
import { generateUnlockKey } from '../../../src/control/raft/index.ts';
import { fc } from '../../support/properties.ts';
import { nodeId, withFolder } from '../support.ts';
import { clusterId, DAY_MS } from './world.ts';

const NOW_MS = Date.UTC(2026, 10, 20);

/** Encrypts with a random key, as the manager's key store does. */
function newCipher(key = randomBytes(32)): { readonly wrap: Wrap; readonly unwrap: Unwrap } {
  return {
    wrap: (bytes) => {
      const nonce = randomBytes(12);
      const cipher = createCipheriv('aes-256-gcm', key, nonce);
      return Buffer.concat([nonce, cipher.update(bytes), cipher.final(), cipher.getAuthTag()]);
    },
    unwrap: (bytes) => {
      const decipher = createDecipheriv('aes-256-gcm', key, bytes.subarray(0, 12));
      try {
        decipher.setAuthTag(bytes.subarray(-16));
        return Buffer.concat([decipher.update(bytes.subarray(12, -16)), decipher.final()]);
      } catch {
        return undefined;
      }
    },
  };
}

async function someIdentity(seed = randomBytes(32)): Promise<NodeIdentity> {
  const authority = await createAuthority(NOW_MS);
  const certPem = await issueNodeCertificate(authority, {
    nodeId: nodeId(7),
    clusterId,
    role: 'manager',
    publicKey: rawPublicKeyOf(seed),
    atMs: NOW_MS,
    lifeMs: DAY_MS,
  });
  const identity = makeIdentity(seed, certPem, authority.caPem);
  if (identity === undefined) throw new Error('no identity');
  return identity;
}

const fileIn = (dir: string) => join(dir, 'identity', 'identity.json');

t.test('an encrypted private key needs the right key to decrypt', async (t) => {
  await withFolder(async (dir) => {
    const identity = await someIdentity();
    const { wrap, unwrap } = newCipher();
    await saveIdentity(dir, identity, { wrap });
    const text = await readFile(fileIn(dir), 'utf8');
    t.notOk(text.includes(Buffer.from(identity.seed).toString('base64')));
    t.equal((await stat(fileIn(dir))).mode & 0o777, 0o600);
    t.strictSame(await loadIdentity(dir, { unwrap }), identity);
    const locked = { locked: true };
    t.strictSame(await loadIdentity(dir, { unwrap: undefined }), locked);
    t.strictSame(await loadIdentity(dir, { unwrap: newCipher().unwrap }), locked, 'wrong key');
    await t.rejects(loadIdentity(dir), /locked/, 'an unexpected encrypted key is an error');

    await saveIdentity(dir, identity);
    t.strictSame(await loadIdentity(dir), identity, 'unencrypted again');
    t.strictSame(await loadIdentity(dir, { unwrap: undefined }), identity);
    t.strictSame(await loadIdentity(dir, { unwrap }), identity);
  });
});

t.test('a wrong or truncated private key is rejected', async (t) => {
  await withFolder(async (dir) => {
    const identity = await someIdentity();
    await saveIdentity(dir, identity, { wrap: () => Buffer.of(1) });
    for (const opened of [randomBytes(32), randomBytes(31), Buffer.alloc(0)])
      await t.rejects(loadIdentity(dir, { unwrap: () => opened }), { code: 'FILE_DAMAGED' });
  });
});

t.test('a damaged file is never taken for a missing one', async (t) => {
  await withFolder(async (dir) => {
    const identity = await someIdentity();
    const { wrap, unwrap } = newCipher();
    await saveIdentity(dir, identity, { wrap });
    const whole = await readFile(fileIn(dir));
    await fc.assert(
      fc.property(fc.nat(whole.length - 1), fc.nat(255), fc.boolean(), async (at, to, cut) => {
        const damaged = cut ? whole.subarray(0, at) : Buffer.from(whole);
        if (!cut) damaged[at] = to;
        await writeFile(fileIn(dir), damaged);
        const loaded = await loadIdentity(dir, { unwrap }).catch(({ code }) => code as string);
        if (typeof loaded !== 'object') return loaded === 'FILE_DAMAGED';
        if (!('locked' in loaded))
          // The damage may affect only white space.
          return loaded.nodeId === identity.nodeId && loaded.peerId === identity.peerId;
        return true;
      }),
      { numRuns: 60 },
    );
    for (const content of ['null', '[]', '{"seed":5}', '{"certPem":"","caPem":""}', '']) {
      await writeFile(fileIn(dir), content);
      await t.rejects(loadIdentity(dir), { code: 'FILE_DAMAGED' }, content);
    }
  });
});

t.test('a renewal and a change of the disk lock never undo each other', async (t) => {
  const seed = randomBytes(32);
  const [old, renewed] = [await someIdentity(seed), await someIdentity(seed)];
  for (const autolock of [true, false])
    for (const order of ['renewal first', 'lock first'])
      for (const overlap of [true, false])
        await withFolder(async (dir) => {
          const vault = await openVault(dir);
          const unlockKey = generateUnlockKey();
          if (!autolock) await vault.lock(unlockKey);
          await saveIdentity(dir, old, savedBy(vault));
          // A renewal gets its options before it asks for the certificate.
          const options = savedBy(vault);
          await vault.lock(autolock ? unlockKey : undefined);
          const writes = [
            () => saveIdentity(dir, renewed, options),
            () => rewrapIdentity(dir, old, savedBy(vault)),
          ];
          if (order === 'lock first') writes.reverse();
          if (overlap) await Promise.all(writes.map((write) => write()));
          else for (const write of writes) await write();
          await vault.forgetNodeKeys();
          const name = JSON.stringify({ autolock, order, overlap });
          t.strictSame(await loadIdentity(dir, loadedBy(vault)), renewed, name);
          t.equal((await readFile(fileIn(dir), 'utf8')).includes('wrappedSeed'), autolock, name);
        });
});
