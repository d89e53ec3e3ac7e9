/** Private temporary directories. Secrets go only into those in memory. */
import { createHash } from 'node:crypto';
import { rmSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { attempt } from '../../../base/attempt.ts';
import { findRunDir } from '../../../base/io/run-directory.ts';
import { holdSharedTmpfs } from '../../../base/io/tmpfs-directory.ts';

type Medium = 'memory' | 'disk';

function findRoot(dataDir: string, medium: Medium): string {
  if (medium === 'disk') return resolve(dataDir, 'backup-scratch');
  // Several agents may share a host.
  const hash = createHash('sha256').update(resolve(dataDir)).digest('hex');
  return join(findRunDir(dataDir), 'backup', hash.slice(0, 16));
}

export async function withScratch<Result>(
  dataDir: string,
  medium: Medium,
  work: (directory: string) => Promise<Result>,
): Promise<Result> {
  const root = findRoot(dataDir, medium);
  if (medium === 'memory') holdSharedTmpfs(dirname(root));
  await mkdir(root, { recursive: true, mode: 0o700 });
  const directory = await mkdtemp(`${root}/`);
  try {
    return await work(directory);
  } finally {
    await rm(directory, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Removes what a killed agent has left behind. Best effort, because its restic may still be exiting. */
export function removeScratch(dataDir: string): void {
  for (const medium of ['memory', 'disk'] as const)
    attempt(() => rmSync(findRoot(dataDir, medium), { recursive: true, force: true }));
}
