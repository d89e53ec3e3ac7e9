/**
 * Each copy has an entry in DATADIR/backup-copy: its staging directory, or a symlink to one on the volume's disk.
 * After a crash, these entries lead to everything that was left behind.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdir, readdir, readlink, rmdir, stat, symlink } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { syncFolder } from '../../../../base/io/durable-files.ts';
import type { CopySource } from '../core/messages.ts';

const directoryOf = (dataDir: string) => resolve(dataDir, 'backup-copy');

export function locateEntry(dataDir: string, key: string): string {
  const hash = createHash('sha256').update(key).digest('hex').slice(0, 16);
  return join(directoryOf(dataDir), `shoal-copy-${hash}`);
}

export async function listEntries(dataDir: string): Promise<string[]> {
  const names = await readdir(directoryOf(dataDir)).catch(() => []);
  return names.map((name) => join(directoryOf(dataDir), name));
}

/** Prefers the volume's filesystem, which is sized for the data and may have reflinks. @returns The directory. */
export async function createStaging(entry: string, sources: readonly CopySource[]) {
  await mkdir(dirname(entry), { recursive: true, mode: 0o700 });
  const volume = sources.find(({ path }) => basename(path) === '_data')?.path ?? entry;
  const isSameDisk = (await stat(dirname(volume))).dev === (await stat(dirname(entry))).dev;
  const staging = isSameDisk ? entry : join(dirname(volume), basename(entry));
  if (!isSameDisk) {
    await symlink(staging, entry);
    await syncFolder(dirname(entry));
  }
  await mkdir(staging, 0o700);
  return staging;
}

export async function removeStaging(entry: string): Promise<void> {
  const target = await readlink(entry).catch(() => '');
  // Unlike Node, rm(1) handles any depth, and uses none of the agent's memory.
  for (const path of basename(target) === basename(entry) ? [target, entry] : [entry])
    await promisify(execFile)('rm', ['-rf', '--', path]);
}

export const removeIfEmpty = (dataDir: string) => rmdir(directoryOf(dataDir)).catch(() => {});
