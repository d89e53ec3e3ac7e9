import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import * as z from 'zod';
import { DamagedFileError } from '../../base/damaged-file.ts';
import { makePrivateFolder, readFileIfAny, writeFileAtomic } from '../../base/io/durable-files.ts';
import { parseJson } from '../../base/json.ts';
import type { Logger } from '../../base/logger.ts';
import { IDENTITY_FOLDER, type IdentityLoadOptions, type SaveOptions } from '../identity/index.ts';
import { type DiskStorage, KeyStore, openRaftStorage } from '../raft/index.ts';

/** Folder of the replicated state in the data folder. */
export const STORE_FOLDER = 'control';
const MEMBER_FILE = 'member.json';
const KEY_PURPOSE = 'node-key';

const memberSchema = z.object({
  schema: z.literal(1),
  raftId: z.int().min(1),
  /** Names the raft group: 0 for a swarm's first, and see `nextEra`. */
  era: z.int().min(0),
});

/** This manager's identity in the raft group. A raft id is never reused. */
export type MemberFile = z.infer<typeof memberSchema>;

const folderOf = (dataDir: string) => join(dataDir, STORE_FOLDER);

const vaultPath = (dataDir: string) => join(dataDir, IDENTITY_FOLDER, 'raft-keys.json');

/** Creates the key file if it does not exist. */
export function openVault(dataDir: string, unlockKey?: string): Promise<KeyStore> {
  return KeyStore.open(vaultPath(dataDir), unlockKey);
}

/** Opens the keys of an existing store. @throws DamagedFileError, RaftStorageError */
export async function reopenVault(dataDir: string): Promise<KeyStore> {
  if (!existsSync(vaultPath(dataDir))) throw new DamagedFileError(vaultPath(dataDir), 'missing');
  return openVault(dataDir);
}

export function openStorage(
  dataDir: string,
  keys: KeyStore,
  log: Logger,
  oldSnapshots?: () => number,
): Promise<DiskStorage> {
  return openRaftStorage({ dir: folderOf(dataDir), keys, log, oldSnapshots });
}

/** A random number below 2^47. */
export function newRaftId(): number {
  return 1 + (randomBytes(6).readUIntBE(0, 6) % (2 ** 47 - 1));
}

/** @throws DamagedFileError, also if the file does not exist. */
export async function readMember(dataDir: string): Promise<MemberFile> {
  const path = join(folderOf(dataDir), MEMBER_FILE);
  const bytes = await readFileIfAny(path);
  if (bytes === undefined) throw new DamagedFileError(path, 'missing');
  const member = memberSchema.safeParse(parseJson(bytes.toString())).data;
  if (member === undefined) throw new DamagedFileError(path);
  return member;
}

export async function writeMember(dataDir: string, member: MemberFile): Promise<void> {
  await makePrivateFolder(folderOf(dataDir));
  await writeFileAtomic(join(folderOf(dataDir), MEMBER_FILE), `${JSON.stringify(member)}\n`);
}

/** Removes the replicated state of a former manager, or before it joins again. */
export async function removeState(dataDir: string): Promise<void> {
  await rm(folderOf(dataDir), { recursive: true, force: true });
}

/** Removes the key file. The node's private key must have been saved unencrypted before. */
export async function removeVault(dataDir: string): Promise<void> {
  await rm(vaultPath(dataDir), { force: true });
}

/** Encrypts the node's private key while autolock is on. */
export function savedBy(vault: KeyStore | undefined): SaveOptions {
  return {
    // Autolock may change while a renewal waits for its certificate.
    get wrap(): SaveOptions['wrap'] {
      if (vault === undefined || !vault.autolock) return undefined;
      return (seed) => Buffer.from(vault.wrapSecret(KEY_PURPOSE, seed));
    },
  };
}

export function loadedBy(vault: KeyStore | undefined): IdentityLoadOptions {
  if (vault === undefined || vault.locked) return { unwrap: undefined };
  return {
    unwrap: (wrapped) => {
      try {
        return vault.unwrapSecret(KEY_PURPOSE, Buffer.from(wrapped).toString());
      } catch {
        return undefined;
      }
    },
  };
}
