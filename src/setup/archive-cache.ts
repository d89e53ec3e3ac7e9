// Keeps the last compressed package of each architecture, because compressing Node takes seconds.

import { createHash } from 'node:crypto';
import { mkdirSync, rmSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { attempt } from '../base/attempt.ts';
import { writeFileAtomically } from '../base/io/atomic-file.ts';
import { readWithStats } from '../base/io/read-with-stats.ts';
import { packTar, type TarFile } from '../base/io/tar.ts';

export interface Archive {
  readonly bytes: Buffer;
  readonly sha256: string;
}

/** A cache file is the SHA-256 of the archived files, that of the archive, both in hex, and then the archive. */
const HEADER_BYTES = 128;

export const cacheDirOf = (architecture: string): string =>
  join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'shoal', architecture);

export const withChecksum = (bytes: Buffer): Archive => ({
  bytes,
  sha256: createHash('sha256').update(bytes).digest('hex'),
});

/** Returns the files as a .tar.gz. A cache that is stale, damaged, foreign or read-only only costs time. */
export async function compressCached(
  files: readonly TarFile[],
  architecture: string,
): Promise<Archive> {
  const compress = async () =>
    withChecksum(await promisify(gzip)(await packTar(files), { level: 1 }));
  // The user may have no home directory.
  const path = attempt(() => join(cacheDirOf(architecture), 'package'));
  if (path === undefined) return compress();
  const key = hashFiles(files);
  const cached = attempt(() => readCache(path, key));
  if (cached !== undefined) return cached;
  const archive = await compress();
  try {
    mkdirSync(dirname(path), { recursive: true });
    writeFileAtomically(path, Buffer.concat([Buffer.from(key + archive.sha256), archive.bytes]));
  } catch {
    // The disk may be full.
    attempt(() => rmSync(`${path}.partial`));
  }
  return archive;
}

function hashFiles(files: readonly TarFile[]): string {
  const hash = createHash('sha256');
  for (const { name, mode, content } of files)
    hash.update(JSON.stringify([name, mode, content.length])).update(content);
  return hash.digest('hex');
}

function readCache(path: string, key: string): Archive | undefined {
  const { bytes, stats } = readWithStats(path);
  // The hosts run this code as root, so no other user may have written it.
  if (stats.uid !== process.geteuid?.() || (stats.mode & 0o022) !== 0) return undefined;
  const archive = withChecksum(bytes.subarray(HEADER_BYTES));
  return bytes.toString('latin1', 0, HEADER_BYTES) === key + archive.sha256 ? archive : undefined;
}
