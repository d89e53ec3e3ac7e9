// A build without its cache gives the same files new times, and so a new digest. A fingerprint leaves the times out.

import { createHash, type Hash } from 'node:crypto';
import { openSync, readFileSync, readSync } from 'node:fs';
import { ownFd } from '../../../base/io/own-fd.ts';
import { decodeTarHeader, TAR_BLOCK_BYTES, tarPaddingBytes } from '../../../base/tar-header.ts';
import { FILE_CHUNK_BYTES, type SavedImage } from '../io/saved-image.ts';

/** A tar header has the time of modification and its checksum in this range. */
const TIME_AND_CHECKSUM = [136, 156] as const;
const PAX_TIME = /^\d{1,3} [mac]time=[-\d.]{1,40}\n/gm;

export const hashOf = (...values: readonly unknown[]) =>
  createHash('sha256').update(JSON.stringify(values)).digest('hex');

/** Two images with the same fingerprint differ only in their history and in the times of their files. */
export function fingerprintImage({ configDigest, layers, blobs }: SavedImage): string {
  const pathOf = (digest: string) => blobs.get(digest)?.path ?? '';
  const { os, architecture, variant, config } = JSON.parse(
    readFileSync(pathOf(configDigest), 'utf8'),
  );
  // Builders note their last intermediate image and container in these two fields.
  const settings = { ...config, Image: undefined, Hostname: undefined };
  return hashOf(os, architecture, variant, settings, layers.map(pathOf).map(hashLayer));
}

function hashLayer(path: string): string {
  const hash = createHash('sha256');
  using file = ownFd(openSync(path, 'r'));
  hashEntries(file.fd, hash);
  return hash.digest('hex');
}

function hashEntries(file: number, hash: Hash): void {
  const buffer = Buffer.alloc(FILE_CHUNK_BYTES);
  const read = (bytes: number) =>
    buffer.subarray(0, readSync(file, buffer, 0, Math.min(bytes, buffer.length), null));
  const copy = (bytes: number) => {
    for (let left = bytes; left > 0;) {
      const part = read(left);
      if (part.length === 0) return;
      hash.update(part);
      left -= part.length;
    }
  };
  for (;;) {
    const block = read(TAR_BLOCK_BYTES);
    const header = block.length === TAR_BLOCK_BYTES ? decodeTarHeader(block) : undefined;
    if (header === undefined) {
      // The archive ends here. Whatever else may follow counts as it is.
      hash.update(block);
      copy(Number.POSITIVE_INFINITY);
      return;
    }
    const padded = header.bytes + tarPaddingBytes(header.bytes);
    if (header.type === 'x' && padded <= buffer.length) {
      const records = read(padded).toString('latin1', 0, header.bytes);
      hash.update(records.replaceAll(PAX_TIME, ''), 'latin1');
    } else {
      hash.update(block.fill(0, ...TIME_AND_CHECKSUM));
      copy(padded);
    }
  }
}
