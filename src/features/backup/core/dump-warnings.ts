/** Finds signs that a backup with a dump lacks data. These are heuristics, so they never fail a backup. */
import { sizeText } from '../../../base/docker-units.ts';
import type { DumpReport, Success } from '../../../model/backup/state.ts';
import type { ReplicaSource } from '../wire/manifest.ts';

/** Logs and temporary files explain any ratio below this size. */
const REPLACED_BYTES_MIN = 16 * 2 ** 20;
/** The dump of an empty database has only a header, such as the 700 bytes of `pg_dump`. */
const HEADER_BYTES_MAX = 2_048;
/** Indexes, free pages and compression make a database larger than its dump, but rarely by this factor. */
const RATIO_MAX = 50;
/** A server's write-ahead logs and system tables can take this much, however few rows it has. */
const SERVER_OVERHEAD_BYTES = 2 * 2 ** 30;

function isImplausible({ bytes, replacedBytes, serverBytes }: DumpReport): boolean {
  if (bytes <= HEADER_BYTES_MAX) return replacedBytes >= REPLACED_BYTES_MIN;
  const dataBytes = replacedBytes - Math.min(serverBytes, SERVER_OVERHEAD_BYTES);
  return dataBytes >= REPLACED_BYTES_MIN && dataBytes > RATIO_MAX * bytes;
}

/** @param sources What the service's labels ask for now. */
export function listDumpWarnings(
  sources: readonly ReplicaSource[],
  success: Success | undefined,
): string[] {
  if (success?.method !== 'dump') return [];
  const { dump } = success;
  const missing = sources.flatMap(({ name, source, paths = [] }) =>
    paths
      .filter((path) => !dump?.copied.some((one) => `${name}/${path}/`.startsWith(`${one}/`)))
      .map((path) => `${source}/${path}`),
  );
  const warnings = [];
  if (dump !== undefined && isImplausible(dump))
    warnings.push(
      `the dump has only ${sizeText(dump.bytes)}, but replaces ${sizeText(dump.replacedBytes)} of files, mostly ${dump.largest.join(', ')}: check that it has every database, and list other files in the label shoal.backup.files`,
    );
  if (missing.length > 0)
    warnings.push(
      `the last backup ${dump ? 'lacks' : 'may lack'} ${missing.join(', ')} from the label shoal.backup.files: ${dump ? 'check that each path exists and has no symbolic link, and ' : ''}run 'shoal backup run'`,
    );
  return warnings;
}
