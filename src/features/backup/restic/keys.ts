/**
 * Keeps the swarm's state from workers (ADR 82). Every restic password opens the whole repository, so the state is
 * encrypted once more, and workers get a second password from which the state's key cannot be derived.
 */
import { createHash, scrypt } from 'node:crypto';
import { decryptStored, encryptStored } from '../../../base/io/aead.ts';
import { NODE_PASSWORD_PREFIX, type RepositoryAccess } from '../../../model/backup/settings.ts';
import { ENCRYPTED_SNAPSHOT } from '../../../model/snapshot-file.ts';

/** Part of the format. It is fixed, so that a forged file cannot choose the cost. Needs 32 MiB. */
const SCRYPT_COST = { N: 2 ** 15, r: 8, p: 3, maxmem: 64 << 20 };
const KEY_BYTES = 32;
const HEADER = /^shoal-encrypted-snapshot 1 ([\da-f]{64})\n/;
const HEADER_BYTES_MAX = 128;

/** A manager needs the same keys for every item and run. */
let cached: { readonly input: string; readonly keys: Buffer } | undefined;

async function deriveKeys(password: string, repositoryId: string) {
  const salt = `shoal-backup ${repositoryId}`;
  const input = createHash('sha256').update(`${salt}\n${password}`).digest('hex');
  const keys =
    cached?.input === input
      ? cached.keys
      : await new Promise<Buffer>((resolve, reject) =>
          scrypt(password, salt, 2 * KEY_BYTES, SCRYPT_COST, (error, bytes) =>
            error ? reject(error) : resolve(bytes),
          ),
        );
  cached = { input, keys };
  return { nodeKey: keys.subarray(0, KEY_BYTES), stateKey: keys.subarray(KEY_BYTES) };
}

/** Returns the credentials that a manager may send to another node. */
export async function deriveNodeAccess(
  access: RepositoryAccess,
  repositoryId: string,
): Promise<RepositoryAccess> {
  const { nodeKey } = await deriveKeys(access.password, repositoryId);
  return { ...access, password: NODE_PASSWORD_PREFIX + nodeKey.toString('hex') };
}

/** The header has the salt, so the file still opens after `restic copy` to a repository with another id. */
export async function encryptState(
  state: Uint8Array,
  password: string,
  repositoryId: string,
): Promise<Buffer> {
  const header = Buffer.from(`${ENCRYPTED_SNAPSHOT} 1 ${repositoryId}\n`);
  const { stateKey } = await deriveKeys(password, repositoryId);
  return Buffer.concat([header, encryptStored(stateKey, header, state)]);
}

/** Rejects an unencrypted snapshot, because any worker could have put it into the repository. */
export async function decryptState(file: Buffer, password: string): Promise<Buffer> {
  const [header, repositoryId] = HEADER.exec(file.toString('latin1', 0, HEADER_BYTES_MAX)) ?? [];
  if (header === undefined || repositoryId === undefined)
    throw new Error(
      "the snapshot is not in this release's encrypted backup format: choose another",
    );
  const { stateKey } = await deriveKeys(password, repositoryId);
  const state = decryptStored(stateKey, Buffer.from(header), file.subarray(header.length));
  if (state !== undefined) return state;
  throw new Error(
    'the snapshot has a different password, or was altered: use the password that was configured when the backup was taken',
  );
}
