/** Proves that a new snapshot restores, without the disk space for a second copy. */
import { lstat } from 'node:fs/promises';
import { join } from 'node:path';
import { sumOf } from '../../../base/collections.ts';
import type { BackupMethod, ReadBack } from '../../../model/backup/state.ts';
import { LineReader } from '../../../runtime/engine/wire/raw-stream.ts';
import { ListingCensus } from '../core/listing-census.ts';
import { withScratch } from '../node/scratch.ts';
import type { RunContext } from '../wire/requests.ts';
import { takeCensus } from './archive-census.ts';
import { extractSnapshot, type RunRestic, TRANSFER_MS_MAX } from './extract.ts';

export interface Upload {
  readonly snapshot: string;
  /** The size of the files that restic has saved, counting each hard link. */
  readonly fileBytes: number;
}

/**
 * Downloads every file. restic checks the hash of each blob, including those that it deduplicated against older backups.
 * Before restic 0.19, `dump` ends its archive at a directory that it cannot read, and exits with 0, so the bytes are counted.
 *
 * @returns The paths of a few small files.
 */
export async function readAll(run: RunRestic, { snapshot, fileBytes }: Upload): Promise<string[]> {
  const census = await takeCensus((onOutput) =>
    run(['dump', '--no-lock', snapshot, '/'], { timeoutMs: TRANSFER_MS_MAX, onOutput }),
  );
  if (census.fileBytes !== fileBytes)
    throw new Error(
      `only ${census.fileBytes} of the ${fileBytes} saved bytes could be read back: if this persists, run 'restic check --read-data'`,
    );
  return census.samples;
}

/** Streams the lines of `restic ls --json`. */
export async function listEntries(
  run: RunRestic,
  snapshot: string,
  onLine: (line: string) => void,
): Promise<void> {
  const lines = new LineReader();
  await run(['ls', '--no-lock', '--json', snapshot], {
    timeoutMs: TRANSFER_MS_MAX,
    onOutput(chunk) {
      for (const line of lines.push(chunk)) onLine(line.toString());
    },
  });
}

/** Downloads only the directories, and returns the paths of a few files. */
export async function readListing(
  run: RunRestic,
  { snapshot, fileBytes }: Upload,
): Promise<string[]> {
  const census = new ListingCensus();
  await listEntries(run, snapshot, (line) => census.addLine(line));
  if (census.fileBytes !== fileBytes)
    throw new Error(
      `the backup lists ${census.fileBytes} of the ${fileBytes} saved bytes: if this persists, run 'restic check --read-data'`,
    );
  return census.listSamples();
}

/**
 * Runs a real restore that reads every directory, but writes only the samples. Metadata that cannot be set here does not
 * fail the backup, because it would not fail a restore either.
 *
 * @returns The size of the restored files.
 */
async function rehearseRestore(
  run: RunRestic,
  dataDir: string,
  snapshot: string,
  samples: readonly string[],
): Promise<number> {
  // A relative pattern could match at any depth, so restic skips no directory. No file has this name.
  const patterns = [...samples, `shoal-${snapshot}`];
  return withScratch(dataDir, 'disk', async (path) => {
    await extractSnapshot(run, snapshot, path, patterns);
    const inspect = (sample: string) =>
      lstat(join(path, sample)).catch(() => {
        throw new Error(`restic did not restore ${sample}: if this persists, run 'restic check'`);
      });
    return sumOf(await Promise.all(samples.map(inspect)), ({ size }) => size);
  });
}

/** Returns `undefined` if the run's mode reads nothing back. The state is small, and a restore reads it in one piece. */
export async function verifyUploads(
  run: RunRestic,
  dataDir: string,
  { verify, rehearses, method }: RunContext & { readonly method: BackupMethod },
  uploads: readonly Upload[],
): Promise<ReadBack | undefined> {
  if (verify !== 'full' && !rehearses) return undefined;
  const isFull = verify === 'full' || method === 'state';
  let bytes = 0;
  for (const upload of uploads) {
    const samples = await (isFull ? readAll : readListing)(run, upload);
    const restoredBytes =
      method === 'state' ? 0 : await rehearseRestore(run, dataDir, upload.snapshot, samples);
    bytes += isFull ? upload.fileBytes : restoredBytes;
  }
  return { bytes, skippedBytes: sumOf(uploads, ({ fileBytes }) => fileBytes) - bytes };
}
