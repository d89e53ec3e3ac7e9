import { existsSync, readdirSync } from 'node:fs';
import { copyFile, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { errnoOf, makePrivateFolder, syncFolder } from '../../base/io/durable-files.js';
import { ASSIGNMENTS_NAME } from '../dispatch/index.js';
import { IDENTITY_FOLDER, removeIdentity } from '../identity/index.js';
import { STORE_FOLDER } from './manager-disk.js';

const ASIDE_FOLDER = 'set-aside';

/** Removes the control plane's files after leaving a swarm. */
export async function forgetSwarm(dataDir: string): Promise<void> {
  // The store first: one that is found without its keys would be kept, and be useless.
  await rm(join(dataDir, STORE_FOLDER), { recursive: true, force: true });
  await removeIdentity(dataDir);
  await rm(join(dataDir, ASSIGNMENTS_NAME), { force: true });
}

export function hasStore(dataDir: string): boolean {
  return existsSync(join(dataDir, STORE_FOLDER));
}

/**
 * Moves the control plane's files into a new folder, with the names that they had in the data folder.
 *
 * @param copied Further files of the data folder that belong to them.
 * @returns The folder.
 */
export async function setSwarmAside(dataDir: string, copied: readonly string[]): Promise<string> {
  const folder = join(dataDir, ASIDE_FOLDER, new Date().toISOString().replaceAll(':', ''));
  const unlessMissing = (error: unknown) => {
    if (errnoOf(error) !== 'ENOENT') throw error;
  };
  await makePrivateFolder(folder);
  for (const name of copied)
    await copyFile(join(dataDir, name), join(folder, name)).catch(unlessMissing);
  // The store last: after a crash in between, the next attempt would delete keys that have no store beside them.
  for (const name of [IDENTITY_FOLDER, ASSIGNMENTS_NAME, STORE_FOLDER])
    await rename(join(dataDir, name), join(folder, name)).catch(unlessMissing);
  for (const path of [folder, join(dataDir, ASIDE_FOLDER), dataDir]) await syncFolder(path);
  return folder;
}

/** Folders that `setSwarmAside` has made, and that the operator has not deleted yet. */
export function foldersSetAside(dataDir: string): string[] {
  const parent = join(dataDir, ASIDE_FOLDER);
  return existsSync(parent) ? readdirSync(parent).map((name) => join(parent, name)) : [];
}
