import { closeSync, fsyncSync, openSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { ownFd } from './own-fd.ts';
import { flushedSync } from './slow-disk.ts';

/**
 * Replaces a file. A crash leaves either the old or the new content.
 *
 * @param mode Permission bits.
 */
export function writeFileAtomically(path: string, data: string | Uint8Array, mode = 0o600): void {
  const partial = `${path}.partial`;
  const fd = openSync(partial, 'w', mode);
  try {
    writeFileSync(fd, data);
    fsyncSync(fd);
    flushedSync();
  } finally {
    closeSync(fd);
  }
  renameSync(partial, path);
  // The rename is durable only after an fsync of the directory.
  using folder = ownFd(openSync(dirname(path), 'r'));
  fsyncSync(folder.fd);
}
