import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import * as z from 'zod';
import type { Logger } from '../../base/logger.js';
import type { LoadOptions, SaveOptions } from '../identity/index.js';
import { type DiskStorage, KeyStore, openRaftStorage } from '../raft/index.js';
import { makePrivateFolder, readFileIfAny, writeFileAtomic } from './files.js';

/** Folder of the replicated state in the data folder. */
export const STORE_FOLDER = 'control';
const MEMBER_FILE = 'member.json';
const KEY_PURPOSE = 'node-key';

const memberSchema = z.object({
  schema: z.literal(1),
  raftId: z.int().min(1),
  /** Incremented when the swarm is recovered from this manager's state. */
  era: z.int().min(0),
});

/** This manager's identity in the raft group. A raft id is never reused. */
export type MemberFile = z.infer<typeof memberSchema>;

const folderOf = (dataDir: string) => join(dataDir, STORE_FOLDER);

const vaultPath = (dataDir: string) => join(dataDir, 'identity', 'raft-keys.json');

export function openVault(dataDir: string, unlockKey?: string): Promise<KeyStore> {
  return KeyStore.open(vaultPath(dataDir), unlockKey);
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

/** `undefined` if this node is no manager, or was one of an unsupported version. */
export async function readMember(dataDir: string): Promise<MemberFile | undefined> {
  const bytes = await readFileIfAny(join(folderOf(dataDir), MEMBER_FILE));
  if (bytes === undefined) return undefined;
  try {
    return memberSchema.safeParse(JSON.parse(bytes.toString())).data;
  } catch {
    return undefined;
  }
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
  if (vault === undefined || !vault.autolock) return {};
  return { wrap: (seed) => Buffer.from(vault.wrapSecret(KEY_PURPOSE, seed)) };
}

export function loadedBy(vault: KeyStore | undefined): LoadOptions {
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
