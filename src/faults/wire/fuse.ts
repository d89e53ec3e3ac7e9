/** The messages of FUSE 7.31, as `linux/fuse.h` defines them. Every supported architecture is little-endian. */

export const OPCODE = {
  lookup: 1,
  forget: 2,
  getattr: 3,
  setattr: 4,
  readlink: 5,
  symlink: 6,
  mknod: 8,
  mkdir: 9,
  unlink: 10,
  rmdir: 11,
  rename: 12,
  link: 13,
  open: 14,
  read: 15,
  write: 16,
  statfs: 17,
  release: 18,
  fsync: 20,
  init: 26,
  opendir: 27,
  readdir: 28,
  releasedir: 29,
  fsyncdir: 30,
  create: 35,
  interrupt: 36,
  batchForget: 42,
  fallocate: 43,
} as const;

export const ROOT_ID = 1;
const WRITE_BYTES_MAX = 128 << 10;
/** The kernel refuses a read into a buffer that could not hold the largest write. */
export const REQUEST_BYTES_MAX = WRITE_BYTES_MAX + 4_096;
/** FUSE_ASYNC_READ, FUSE_BIG_WRITES and FUSE_PARALLEL_DIROPS. Without further flags, the kernel handles locks itself. */
const INIT_FLAGS = 1 | (1 << 5) | (1 << 18);
const FOPEN_KEEP_CACHE = 2;
/** How long the kernel may cache names and attributes. A power failure replaces files behind its back. */
const CACHE_NS = 200_000_000;
const NS_PER_SECOND = 1_000_000_000n;

/** The results of stat(2) and statfs(2). */
type Stats = Readonly<
  Record<
    | 'ino'
    | 'size'
    | 'blocks'
    | 'mode'
    | 'nlink'
    | 'uid'
    | 'gid'
    | 'rdev'
    | 'blksize'
    | `${'a' | 'm' | 'c'}timeNs`,
    bigint
  >
>;
type Space = Readonly<Record<'blocks' | 'bfree' | 'bavail' | 'files' | 'ffree' | 'bsize', number>>;

export interface FuseRequest {
  readonly opcode: number;
  readonly unique: bigint;
  readonly nodeId: number;
  readonly uid: number;
  readonly gid: number;
  readonly body: Buffer;
}

export const readU64 = (bytes: Buffer, at: number) => Number(bytes.readBigUInt64LE(at));

export const decodeRequest = (bytes: Buffer): FuseRequest => ({
  opcode: bytes.readUInt32LE(4),
  unique: bytes.readBigUInt64LE(8),
  nodeId: readU64(bytes, 16),
  uid: bytes.readUInt32LE(24),
  gid: bytes.readUInt32LE(28),
  body: bytes.subarray(40),
});

/** Names stay bytes, because they need not be UTF-8. */
export const readName = (body: Buffer, at: number) => body.subarray(at, body.indexOf(0, at));

/** `fuse_read_in` and `fuse_write_in` */
export const decodeTransfer = (body: Buffer) => ({
  handle: readU64(body, 0),
  offset: readU64(body, 8),
  size: body.readUInt32LE(16),
  openFlags: body.readUInt32LE(32),
  data: body.subarray(40),
});

/** `fuse_setattr_in`. A field that stays as it is has no value. */
export function decodeChanges(body: Buffer) {
  const given = <Value>(bit: number, value: Value) =>
    body.readUInt32LE(0) & bit ? value : undefined;
  const timeAt = (seconds: number, ns: number) =>
    Number(body.readBigInt64LE(seconds)) + body.readUInt32LE(ns) / 1e9;
  return {
    mode: given(1, body.readUInt32LE(68)),
    uid: given(2, body.readUInt32LE(76)),
    gid: given(4, body.readUInt32LE(80)),
    size: given(8, readU64(body, 16)),
    atime: given(16, timeAt(32, 56)),
    mtime: given(32, timeAt(40, 60)),
  };
}

/** Most structs are 64-bit fields followed by 32-bit ones. */
function pack(wide: readonly (number | bigint)[], narrow: readonly (number | bigint)[]): Buffer {
  const bytes = Buffer.alloc(8 * wide.length + 4 * narrow.length);
  let at = 0;
  for (const value of wide) at = bytes.writeBigUInt64LE(BigInt.asUintN(64, BigInt(value)), at);
  for (const value of narrow) at = bytes.writeUInt32LE(Number(value) >>> 0, at);
  return bytes;
}

/** @param errno Positive, or 0 for success. */
export const encodeReply = (unique: bigint, errno: number, body: Buffer): Buffer[] => [
  pack([], [16 + body.length, -errno]),
  pack([unique], []),
  body,
];

/** The fifth field holds `max_background` and `congestion_threshold`. */
export const encodeInit = () =>
  pack(
    [],
    [7, 31, WRITE_BYTES_MAX, INIT_FLAGS, 64 | (48 << 16), WRITE_BYTES_MAX, 1, ...Array(9).fill(0)],
  );

function encodeStats(stats: Stats): Buffer {
  const { ino, size, blocks, mode, nlink, uid, gid, rdev, blksize } = stats;
  const times = [stats.atimeNs, stats.mtimeNs, stats.ctimeNs];
  return pack(
    [ino, size, blocks, ...times.map((ns) => ns / NS_PER_SECOND)],
    [...times.map((ns) => ns % NS_PER_SECOND), mode, nlink, uid, gid, rdev, blksize, 0],
  );
}

export const encodeAttributes = (stats: Stats) =>
  Buffer.concat([pack([0], [CACHE_NS, 0]), encodeStats(stats)]);

export const encodeEntry = (nodeId: number, stats: Stats) =>
  Buffer.concat([pack([nodeId, 0, 0, 0], [CACHE_NS, CACHE_NS]), encodeStats(stats)]);

/** A file's pages stay cached from one `open` to the next, as on a local disk. */
export const encodeOpened = (handle: number, isFile: boolean) =>
  pack([handle], [isFile ? FOPEN_KEEP_CACHE : 0, 0]);

export const encodeWritten = (size: number) => pack([], [size, 0]);

export const encodeSpace = ({ blocks, bfree, bavail, files, ffree, bsize }: Space) =>
  pack([blocks, bfree, bavail, files, ffree], [bsize, 255, bsize, ...Array(7).fill(0)]);

/** @param next The offset at which the listing continues after this entry. */
export function encodeDirent(name: Buffer, { ino, mode }: Stats, next: number): Buffer {
  const header = pack([ino, next], [name.length, (mode >> 12n) & 15n]);
  return Buffer.concat([header, name], header.length + Math.ceil(name.length / 8) * 8);
}
