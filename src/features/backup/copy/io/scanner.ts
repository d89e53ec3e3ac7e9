/**
 * Reads the sources into a manifest in memory and a pool of contents on disk. Each pass reads only what may have changed.
 *
 * A pass skips an inode whose ctime and size are those of its last read. That is only safe if every later change must
 * set another ctime, so a read is reusable under three conditions:
 *
 * 1. The ctime was already old. Timestamps are coarse, and a second change in the same tick keeps the value.
 * 2. No write(2) was in progress, because it sets the ctime before it copies the data.
 * 3. The dirty pages were written back first. A store to a mapped page sets the ctime only in a page fault
 *    (`page_mkwrite`), and only writeback write-protects a dirty page again. tmpfs has no writeback.
 *
 * A task can swap any name for a symlink at any time. So the walk resolves one name at a time in the working directory,
 * pins it with O_PATH | O_NOFOLLOW, and reads through that descriptor. This also lifts the limit on a path's length.
 */
import {
  type BigIntStats,
  closeSync,
  constants,
  fstatSync,
  lstatSync,
  openSync,
  readdirSync,
  readSync,
  statfsSync,
  statSync,
} from 'node:fs';
import { attempt } from '../../../../base/attempt.ts';
import { sumOf } from '../../../../base/collections.ts';
import { errorCode } from '../../../../base/error.ts';
import { DUMP_REMEDY, IN_PLACE_REMEDY } from '../core/limits.ts';
import type { CopySource } from '../core/messages.ts';
import type { ContentPool, Pace } from './content-pool.ts';
import {
  changeDirectory,
  findData,
  NS_PER_SECOND,
  O_PATH,
  pathOfFd,
  readFileClockNs,
  readLinkTarget,
  readXattrs,
  toBytes,
  writeBack,
  type Xattrs,
} from './sys.ts';

/** The statfs(2) types of ext4, XFS and Btrfs, on which condition 3 is tested. */
const TRACKING_FILESYSTEMS = [0xef53, 0x58465342, 0x9123683e];
const SETTLE_NS = 2n * NS_PER_SECOND;
const DEPTH_MAX = 1_000;
const MANIFEST_BYTES_MAX = 512 * 1024 * 1024;
/** The approximate heap size of an entry, without its strings. */
const ENTRY_BYTES = 500;

export interface Inode {
  readonly key: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly rdev: number;
  readonly size: number;
  readonly mtimeNs: bigint;
  readonly xattrs: Xattrs;
  readonly linkTarget: string | undefined;
  readonly isReflink: boolean;
  /** Present if the read is reusable while the inode has this ctime. */
  readonly ctimeNs: bigint | undefined;
  /** The number of the last pass that saw it. */
  pass: number;
}

export interface Entry {
  readonly name: string;
  readonly inode: Inode;
  readonly children?: readonly Entry[];
}

export interface Pass extends Pace {
  /** A final pass throws `ChangedError` at an inode that has changed since this time. */
  readonly sinceNs: bigint;
}

/** The paths to copy below a directory, as lists of names. Without a selection, everything is copied. */
type Selection = readonly (readonly string[])[] | undefined;

const toLatin1 = (text: string) => Buffer.from(text).toString('latin1');

function selectBelow(selection: Selection, name: string): Selection {
  const below = selection?.filter(([first]) => first === name).map((names) => names.slice(1));
  return below?.some((names) => names.length === 0) ? undefined : below;
}

export class ChangedError extends Error {}

const keyOf = ({ dev, ino }: BigIntStats) => `${dev}-${ino}`;

/** A ctime far in the future dates from before a clock step, and any change would replace it. */
const hasChangedSince = ({ ctimeNs }: BigIntStats, sinceNs: bigint) =>
  ctimeNs >= sinceNs && ctimeNs < readFileClockNs() + SETTLE_NS;

export class Scanner {
  /** Some source has timestamps in whole seconds, as ext4 with small inodes does. */
  hasWholeSeconds = false;
  readonly #pool: ContentPool;
  readonly #stagingKey: string;
  readonly #inodes = new Map<string, Inode>();
  /** Whether each device's timestamps track writes to mapped pages. */
  readonly #devices = new Map<bigint, boolean>();
  #passCount = 0;
  #manifestBytes = 0;

  /** @param staging Left out of the copy, if a source contains it. */
  constructor(pool: ContentPool, staging: string) {
    this.#pool = pool;
    this.#stagingKey = keyOf(statSync(staging, { bigint: true }));
  }

  hasInode(number: string): boolean {
    return this.#devices.keys().some((device) => this.#inodes.has(`${device}-${number}`));
  }

  scan(sources: readonly CopySource[], pass: Pass): Entry[] {
    this.#passCount++;
    this.#manifestBytes = 0;
    return sources.flatMap(({ name, path, only }) => {
      const selection = only?.map((inner) => toLatin1(inner).split('/'));
      return this.#visit(toLatin1(name), openSync(path, O_PATH), 0, pass, selection) ?? [];
    });
  }

  /** Frees what the last pass did not see. */
  dropDeleted(): void {
    for (const { key, pass } of this.#inodes.values()) {
      if (pass === this.#passCount) continue;
      this.#inodes.delete(key);
      this.#pool.remove(key);
    }
  }

  /** Takes ownership of the descriptor. */
  #visit(
    name: string,
    fd: number,
    depth: number,
    pass: Pass,
    selection: Selection,
  ): Entry | undefined {
    try {
      const stats = fstatSync(fd, { bigint: true });
      if (stats.isSocket() || keyOf(stats) === this.#stagingKey) return undefined;
      const inode = this.#findUnchanged(stats) ?? this.#read(fd, stats, pass);
      const children = stats.isDirectory() && this.#visitChildren(fd, depth + 1, pass, selection);
      // Checked after reading, which proves that contents and children are those of `sinceNs`.
      if (pass.isFinal && hasChangedSince(fstatSync(fd, { bigint: true }), pass.sinceNs))
        throw new ChangedError(toBytes(name).toString());
      return this.#keep({ name, inode, ...(children && { children }) });
    } finally {
      closeSync(fd);
    }
  }

  #visitChildren(fd: number, depth: number, pass: Pass, selection: Selection): Entry[] {
    if (depth > DEPTH_MAX)
      throw new Error(`directories are nested more than ${DEPTH_MAX} deep: ${DUMP_REMEDY}`);
    changeDirectory(fd);
    return (unlessRemoved(() => readdirSync('.', 'latin1')) ?? []).flatMap((name) => {
      pass.checkDeadline();
      const below = selectBelow(selection, name);
      if (below?.length === 0) return [];
      const path = toBytes(name);
      const stats = lstatSync(path, { bigint: true, throwIfNoEntry: false });
      const inode = stats?.isDirectory() === false && this.#findUnchanged(stats);
      if (inode) return this.#keep({ name, inode });
      const child = unlessRemoved(() => openSync(path, O_PATH | constants.O_NOFOLLOW));
      const entry = child === undefined ? undefined : this.#visit(name, child, depth, pass, below);
      if (entry?.children) changeDirectory(fd);
      return entry ?? [];
    });
  }

  #keep(entry: Entry): Entry {
    const { name, inode } = entry;
    inode.pass = this.#passCount;
    this.#manifestBytes += ENTRY_BYTES + name.length + (inode.linkTarget?.length ?? 0);
    this.#manifestBytes += sumOf(inode.xattrs, ([key, value]) => key.length + value.length);
    if (this.#manifestBytes > MANIFEST_BYTES_MAX)
      throw new Error(`the volumes have too many files for a consistent copy: ${IN_PLACE_REMEDY}`);
    return entry;
  }

  #findUnchanged(stats: BigIntStats): Inode | undefined {
    const known = this.#inodes.get(keyOf(stats));
    const isUnchanged = known?.ctimeNs === stats.ctimeNs && known.size === Number(stats.size);
    return isUnchanged ? known : undefined;
  }

  #read(fd: number, stats: BigIntStats, pass: Pass): Inode {
    const isTracked = this.#devices.getOrInsertComputed(stats.dev, () => {
      this.hasWholeSeconds ||= stats.ctimeNs % NS_PER_SECOND === 0n;
      return TRACKING_FILESYSTEMS.includes(statfsSync(pathOfFd(fd)).type >>> 0);
    });
    const settledNs = pass.isFinal ? pass.sinceNs : readFileClockNs() - SETTLE_NS;
    const isReusable = isTracked && !hasChangedSince(stats, settledNs);
    const inode = {
      key: keyOf(stats),
      mode: Number(stats.mode),
      uid: Number(stats.uid),
      gid: Number(stats.gid),
      rdev: Number(stats.rdev),
      size: Number(stats.size),
      mtimeNs: stats.mtimeNs,
      xattrs: readXattrs(fd),
      linkTarget: stats.isSymbolicLink() ? readLinkTarget(fd) : undefined,
      isReflink: stats.isFile() && this.#readContents(fd, stats, isReusable, pass),
      ctimeNs: isReusable ? stats.ctimeNs : undefined,
      pass: this.#passCount,
    };
    this.#inodes.set(inode.key, inode);
    return inode;
  }

  /** @returns Whether the copy is a reflink. */
  #readContents(fd: number, stats: BigIntStats, isReusable: boolean, pass: Pass): boolean {
    const path = pathOfFd(fd);
    const source = attempt(() => openSync(path, constants.O_NOATIME)) ?? openSync(path, 'r');
    try {
      if (!pass.isFinal && isReusable) {
        // A write in progress holds the inode's lock. XFS takes it to read, and ext4 and Btrfs to seek.
        readSync(source, Buffer.alloc(1), 0, 1, 0);
        findData(source, 0);
        writeBack(source);
      } else if (!pass.isFinal && this.#inodes.get(keyOf(stats))?.isReflink) {
        // The final pass clones this file anyway, and has to wait for its dirty pages.
        writeBack(source);
        return true;
      }
      return this.#pool.update(keyOf(stats), source, stats, pass);
    } finally {
      closeSync(source);
    }
  }
}

function unlessRemoved<Result>(read: () => Result): Result | undefined {
  try {
    return read();
  } catch (error) {
    if (errorCode(error) === 'ENOENT') return undefined;
    throw error;
  }
}
