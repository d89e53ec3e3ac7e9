/** A copy is verified by reading both trees, so the check does not depend on the program that has made the copy. */
import { createHash, type Hash } from 'node:crypto';
import { type BigIntStats, constants } from 'node:fs';
import { type FileHandle, lstat, open, readdir, readlink } from 'node:fs/promises';
import type { DigestFormat, TreeSummary } from '../../base/volumes.js';
import { loadSys } from '../storage/sys.js';

/** A file's SELinux label belongs to its host, whose engine sets it at each mount. */
export const HOST_ATTRIBUTE = 'security.selinux';
const CHUNK_BYTES = 1 << 20;
const BLOCK_BYTES = 512;
/** Format 2 hashes a file in blocks of this size, which divides `CHUNK_BYTES`. */
const ZEROS = Buffer.alloc(1 << 16);
const SLASH = Buffer.from('/');

interface Entry {
  /** Paths are bytes, because a file's name need not be UTF-8. */
  readonly path: Buffer;
  readonly name: string;
  readonly stats: BigIntStats;
}

/** Yields the entries in the order of their names. Sockets are left out, because an archive cannot hold them. */
async function* walk(root: string, signal: AbortSignal): AsyncGenerator<Entry> {
  const start = Buffer.from(`${root}/.`);
  const stack = [start];
  for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
    signal.throwIfAborted();
    const stats = await lstat(next, { bigint: true });
    if (stats.isSocket()) continue;
    yield { path: next, name: next.toString('latin1', start.length), stats };
    if (!stats.isDirectory()) continue;
    const names = await readdir(next, { encoding: 'buffer' });
    for (const name of names.sort((a, b) => b.compare(a)))
      stack.push(Buffer.concat([next, SLASH, name]));
  }
}

const formatStamp = ({ name, stats }: Entry) =>
  JSON.stringify([name, `${stats.ino} ${stats.size} ${stats.ctimeNs}`]);

/** Returns `TreeSummary.stamp` without reading any contents. */
export async function stampTree(root: string, signal: AbortSignal): Promise<string> {
  const stamp = createHash('sha256');
  for await (const entry of walk(root, signal)) stamp.update(formatStamp(entry));
  return stamp.digest('hex');
}

/** Archives carry the digest, so the input of a format must not change. */
export async function summarizeTree(
  root: string,
  signal: AbortSignal,
  format: DigestFormat = 1,
): Promise<TreeSummary> {
  const sys = await loadSys();
  const [digest, stamp] = [createHash('sha256'), createHash('sha256')];
  const chunk = Buffer.allocUnsafe(CHUNK_BYTES);
  const firstLinks = new Map<string, string>();
  let [files, bytes] = [0, 0];
  for await (const entry of walk(root, signal)) {
    const { path, name, stats } = entry;
    stamp.update(formatStamp(entry));
    if (!stats.isDirectory()) files++;
    // Hard links between other kinds of files are not compared, because they share no contents.
    if (stats.nlink > 1n && stats.isFile()) {
      const inode = `${stats.dev} ${stats.ino}`;
      const first = firstLinks.get(inode);
      if (first !== undefined) {
        digest.update(JSON.stringify([name, first]));
        continue;
      }
      firstLinks.set(inode, name);
    }
    bytes += Number(stats.blocks) * BLOCK_BYTES;
    const attributes = sys
      .readAttributes(path)
      .filter(([key]) => key !== HOST_ATTRIBUTE)
      .map(([key, value]) => [key, value.toString('base64')]);
    const content = await describeContent(entry, format === 1 ? hashAll : hashData, chunk, signal);
    const owner = `${stats.mode} ${stats.uid} ${stats.gid}`;
    digest.update(JSON.stringify([name, owner, attributes, content]));
  }
  const summary = { digest: digest.digest('hex'), stamp: stamp.digest('hex'), files, bytes };
  return format === 1 ? summary : { ...summary, format };
}

async function hashAll(file: FileHandle, hash: Hash, chunk: Buffer, signal: AbortSignal) {
  for (let length = 1; length > 0; ) {
    signal.throwIfAborted();
    ({ bytesRead: length } = await file.read(chunk, 0, chunk.length));
    hash.update(chunk.subarray(0, length));
  }
}

/** Hashes the size, and each block that is not all zeros with its offset. So the result does not depend on where a file system makes holes. */
async function hashData(file: FileHandle, hash: Hash, chunk: Buffer, signal: AbortSignal) {
  const sys = await loadSys();
  const { size } = await file.stat();
  hash.update(`${size}\n`);
  for (let next = 0; next < size; ) {
    signal.throwIfAborted();
    const found = sys.findData(file.fd, next);
    if (found === undefined || found >= size) return;
    const start = found - (found % ZEROS.length);
    const length = Math.min(chunk.length, size - start);
    for (let done = 0; done < length; ) {
      const { bytesRead } = await file.read(chunk, done, length - done, start + done);
      if (bytesRead === 0) throw new Error('a file of the volume was changed while it was read');
      done += bytesRead;
    }
    for (let at = 0; at < length; at += ZEROS.length) {
      const block = chunk.subarray(at, Math.min(at + ZEROS.length, length));
      if (!block.equals(ZEROS.subarray(0, block.length)))
        hash.update(`${start + at}\n`).update(block);
    }
    next = start + length;
  }
}

async function describeContent(
  { path, stats }: Entry,
  hashFile: typeof hashAll,
  chunk: Buffer,
  signal: AbortSignal,
) {
  if (stats.isSymbolicLink()) return readlink(path, { encoding: 'latin1' });
  if (!stats.isFile()) return `${stats.rdev}`;
  const hash = createHash('sha256');
  // The flags keep a file that has just become a link or a FIFO from being followed or blocking.
  const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    await hashFile(file, hash, chunk, signal);
  } finally {
    await file.close();
  }
  // Some file systems store only whole seconds.
  return `${Math.floor(Number(stats.mtimeMs) / 1_000)} ${hash.digest('hex')}`;
}
