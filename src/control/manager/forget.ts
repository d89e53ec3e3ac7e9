import { existsSync, readdirSync } from 'node:fs';
import { link, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { makePrivateFolder, syncFolder } from '../../base/io/durable-files.ts';
import { ORIGINALS_DIR } from '../../migrate/node-originals.ts';
import { ASSIGNMENTS_NAME } from '../dispatch/index.ts';
import { IDENTITY_FOLDER, removeIdentity } from '../identity/index.ts';
import { STORE_FOLDER } from './manager-disk.ts';

const ASIDE_FOLDER = 'set-aside';

/** Removes the control plane's files after leaving a swarm. */
export async function forgetSwarm(dataDir: string): Promise<void> {
  // The store first: one that is found without its keys would be kept, and be useless.
  await rm(join(dataDir, STORE_FOLDER), { recursive: true, force: true });
  await removeIdentity(dataDir);
  await rm(join(dataDir, ASSIGNMENTS_NAME), { force: true });
  await rm(join(dataDir, ORIGINALS_DIR), { recursive: true, force: true });
}

export function hasStore(dataDir: string): boolean {
  return existsSync(join(dataDir, STORE_FOLDER));
}

/**
 * Moves the store into a new folder, together with copies of its keys and the assignments, all with the names that
 * they have in the data folder. The copies are hard links, which is safe because these files are only ever replaced.
 *
 * @param more Further files of the data folder that belong to the store.
 * @returns The folder.
 */
export async function setStoreAside(dataDir: string, more: readonly string[]): Promise<string> {
  const folder = join(dataDir, ASIDE_FOLDER, new Date().toISOString().replaceAll(':', ''));
  const keys = namesIn(join(dataDir, IDENTITY_FOLDER)).map((name) => join(IDENTITY_FOLDER, name));
  await makePrivateFolder(join(folder, IDENTITY_FOLDER));
  for (const name of [...keys, ASSIGNMENTS_NAME, ...more])
    if (existsSync(join(dataDir, name))) await link(join(dataDir, name), join(folder, name));
  await syncFolder(join(folder, IDENTITY_FOLDER));
  await rename(join(dataDir, STORE_FOLDER), join(folder, STORE_FOLDER));
  for (const path of [folder, join(dataDir, ASIDE_FOLDER), dataDir]) await syncFolder(path);
  return folder;
}

const namesIn = (folder: string) => (existsSync(folder) ? readdirSync(folder) : []);

/** Folders that `setStoreAside` has made, and that the operator has not deleted yet. */
export function foldersSetAside(dataDir: string): string[] {
  const parent = join(dataDir, ASIDE_FOLDER);
  return namesIn(parent).map((name) => join(parent, name));
}
