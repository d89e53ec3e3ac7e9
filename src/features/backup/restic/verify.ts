/** Proves that a new snapshot restores, without the disk space for a second copy. */
import { ArchiveCensus } from '../core/archive-census.js';
import { withScratch } from '../node/scratch.js';
import { extractSnapshot, type RunRestic, TRANSFER_MS_MAX } from './extract.js';

export interface Upload {
  readonly snapshot: string;
  /** The size of the files that restic has saved, counting each hard link. */
  readonly fileBytes: number;
}

/**
 * Downloads every file. restic checks the hash of each blob, including those that it deduplicated against older backups.
 * Before 0.19, `restic dump` ends its archive at a directory that it cannot read, and exits with 0, so the bytes are counted.
 *
 * @returns The paths of a few small files.
 */
export async function readBack(run: RunRestic, { snapshot, fileBytes }: Upload): Promise<string[]> {
  const census = new ArchiveCensus();
  await run(['dump', '--no-lock', snapshot, '/'], {
    timeoutMs: TRANSFER_MS_MAX,
    onOutput: (chunk) => census.write(chunk),
  });
  if (census.fileBytes !== fileBytes)
    throw new Error(
      `only ${census.fileBytes} of the ${fileBytes} saved bytes could be read back: if this persists, run 'restic check --read-data'`,
    );
  return census.listSamples();
}

/**
 * Runs a real restore that reads every directory, but writes only the samples. Metadata that cannot be set here does not
 * fail the backup, because it would not fail a restore either.
 */
export async function rehearseRestore(
  run: RunRestic,
  dataDir: string,
  snapshot: string,
  samples: readonly string[],
): Promise<void> {
  // A relative pattern could match at any depth, so restic skips no directory. No file has this name.
  const patterns = [...samples, `shoal-${snapshot}`];
  await withScratch(dataDir, 'disk', (path) => extractSnapshot(run, snapshot, path, patterns));
}
