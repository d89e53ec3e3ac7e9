import { createCipheriv, createHash, randomBytes, scryptSync } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { deriveNodeAccess } from '../../src/features/backup/restic/keys.ts';

const littleEndian = (bytes: Buffer) => BigInt(`0x${Buffer.from(bytes).reverse().toString('hex')}`);

/** restic's envelope: a nonce, AES-256-CTR, and Poly1305-AES. `key` has the three keys in that order. */
function seal(key: Buffer, value: object): Buffer {
  const nonce = randomBytes(16);
  const data = createCipheriv('aes-256-ctr', key.subarray(0, 32), nonce).update(
    JSON.stringify(value),
  );
  const r = littleEndian(key.subarray(48)) & 0x0ffffffc_0ffffffc_0ffffffc_0fffffffn;
  let sum = 0n;
  for (let at = 0; at < data.length; at += 16)
    sum =
      ((sum + littleEndian(Buffer.of(...data.subarray(at, at + 16), 1))) * r) % (2n ** 130n - 5n);
  sum += littleEndian(createCipheriv('aes-128-ecb', key.subarray(32, 48), null).update(nonce));
  const tag = Buffer.from(BigInt.asUintN(128, sum).toString(16).padStart(32, '0'), 'hex').reverse();
  return Buffer.concat([nonce, data, tag]);
}

function addKey(path: string, master: Buffer, password: string): void {
  const salt = randomBytes(64);
  const cost = { N: 128, r: 1, p: 1 };
  const part = (from: number, to: number) => master.toString('base64', from, to);
  const data = seal(scryptSync(password, salt, 64, cost), {
    encrypt: part(0, 32),
    mac: { k: part(32, 48), r: part(48, 64) },
  });
  const key = JSON.stringify({
    kdf: 'scrypt',
    ...cost,
    salt: salt.toString('base64'),
    data: data.toString('base64'),
  });
  writeFileSync(join(path, 'keys', createHash('sha256').update(key).digest('hex')), key);
}

/** Creates an empty repository with a cheap key. One from `restic init` costs half a CPU second in every command. */
export function createCheapRepository(path: string, password: string) {
  for (const name of ['keys', 'data', 'index', 'locks', 'snapshots'])
    mkdirSync(join(path, name), { recursive: true });
  const master = randomBytes(64);
  addKey(path, master, password);
  const config = {
    version: 2,
    id: randomBytes(32).toString('hex'),
    chunker_polynomial: '3da3358b4dc173',
  };
  writeFileSync(join(path, 'config'), seal(master, config));
  return {
    /** Keeps `backup setup` from adding an expensive key. */
    async addNodeKey() {
      addKey(
        path,
        master,
        (await deriveNodeAccess({ repository: path, password }, config.id)).password,
      );
    },
  };
}
