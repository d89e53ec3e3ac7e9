/** A copy is verified by reading both trees, so the check does not depend on the program that has made the copy. */
import { createHash, type Hash } from 'node:crypto';
import { type BigIntStats, constants } from 'node:fs';
import { type FileHandle, lstat, open, readdir, readlink } from 'node:fs/promises';
import type { DigestFormat, TreeSummary } from '../../../model/volumes.ts';
import { loadSys } from './sys.ts';

/** A file's SELinux label belongs to its host, whose engine sets it at each mount. */
export const HOST_ATTRIBUTE = 'security.selinux';
const CHUNK_BYTES = 1 << 20;
const BLOCK_BYTES = 512;
/** Format 2 hashes a file in blocks of this size, which divides `CHUNK_BYTES`. */
const ZEROS = Buffer.alloc(1 << 16);
const SLASH = Buffer.from('/');
/** A folder with a longer path is reached through a descriptor, so that no path exceeds PATH_MAX (4,096 bytes). */
const FOLDER_BYTES_MAX = 3_500;
/** The flags keep a file that has just become a link or a FIFO from being followed or blocking. */
const OPEN_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
/** For more files one syncfs(2) is faster than an fsync(2) of each, although it also waits for the data of other programs. */
const SYNCED_FILES_MAX = 256;
/** Half of Node's thread pool stays free for the rest of the agent. */
const SYNCS_MAX = 2;

interface Entry {
  /** Paths are bytes, because a file's name need not be UTF-8. */
  readonly path: Buffer;
  readonly name: string;
  readonly stats: BigIntStats;
}

/** Yields the entries in the order of their names. Sockets are left out, because an archive cannot hold them. */
async function* walk(root: string, signal: AbortSignal): AsyncGenerator<Entry> {
  const stack: (Omit<Entry, 'stats'> | 'close')[] = [{ path: Buffer.from(`${root}/.`), name: '' }];
  const anchors: FileHandle[] = [];
  try {
    for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
      signal.throwIfAborted();
      if (next === 'close') {
        await anchors.pop()?.close();
        continue;
      }
      const stats = await lstat(next.path, { bigint: true });
      if (stats.isSocket()) continue;
      yield { ...next, stats };
      if (!stats.isDirectory()) continue;
      let folder = next.path;
      if (folder.length > FOLDER_BYTES_MAX) {
        const anchor = await open(folder, constants.O_DIRECTORY | constants.O_NOFOLLOW);
        anchors.push(anchor);
        stack.push('close');
        folder = Buffer.from(`/proc/self/fd/${anchor.fd}`);
      }
      const names = await readdir(folder, { encoding: 'buffer' });
      for (const name of names.sort((a, b) => b.compare(a)))
        stack.push({
          path: Buffer.concat([folder, SLASH, name]),
          name: `${next.name}/${name.toString('latin1')}`,
        });
    }
  } finally {
    for (const anchor of anchors) await anchor.close();
  }
}

/** Writes a tree of this many files to the disk. */
export async function syncTree(root: string, files: number, signal: AbortSignal): Promise<void> {
  if (files > SYNCED_FILES_MAX) return (await loadSys()).syncFileSystem(root);
  const syncing: Promise<unknown>[] = [];
  const errors: unknown[] = [];
  for await (const { path, stats } of walk(root, signal)) {
    // Other kinds of files have no contents, and are stored with their folder.
    if (!stats.isFile() && !stats.isDirectory()) continue;
    const file = await open(path, OPEN_FLAGS);
    const synced = file.sync().finally(() => file.close());
    syncing.push(synced.catch((error) => errors.push(error)));
    if (syncing.length >= SYNCS_MAX) await syncing.shift();
  }
  await Promise.all(syncing);
  if (errors.length > 0) throw errors[0];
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
  for (let length = 1; length > 0;) {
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
  for (let next = 0; next < size;) {
    signal.throwIfAborted();
    const found = sys.findData(file.fd, next);
    if (found === undefined || found >= size) return;
    const start = found - (found % ZEROS.length);
    const length = Math.min(chunk.length, size - start);
    for (let done = 0; done < length;) {
      const { bytesRead } = await file.read(chunk, done, length - done, start + done);
      if (bytesRead === 0)
        throw new Error(
          'a file of the volume changed while it was being read: stop whatever writes to it, and try again',
        );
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
  await using file = await open(path, OPEN_FLAGS);
  await hashFile(file, hash, chunk, signal);
  // Some file systems store only whole seconds.
  return `${Math.floor(Number(stats.mtimeMs) / 1_000)} ${hash.digest('hex')}`;
}
