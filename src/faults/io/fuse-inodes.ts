/**
 * The inodes that the kernel knows of a FUSE mount. Each is held by an `O_PATH` descriptor, and reached through
 * /proc/self/fd. The server runs as root, so it must never resolve a symbolic link that a task has created.
 */
import { strict as assert } from 'node:assert';
import { closeSync, constants, fstatSync, openSync, readlinkSync } from 'node:fs';
import { encodeEntry, ROOT_ID } from '../wire/fuse.ts';

const O_PATH = 0o10000000;

export interface Inode {
  readonly id: number;
  readonly ino: bigint;
  fd: number;
  lookups: number;
  /** The first two names of its path, which tell its volume. */
  top: readonly string[];
  /** Present for a symbolic link. */
  readonly target?: Buffer | undefined;
}

export const pathOf = ({ fd }: Inode) => `/proc/self/fd/${fd}`;
export const childOf = (parent: Inode, name: Buffer) =>
  Buffer.concat([Buffer.from(`${pathOf(parent)}/`), name]);
export const statOf = ({ fd }: Pick<Inode, 'fd'>) => fstatSync(fd, { bigint: true });

export class InodeTable {
  readonly #byId = new Map<number, Inode>();
  readonly #byIno = new Map<bigint, Inode>();
  #lastId = ROOT_ID;

  constructor(directory: string) {
    const fd = openSync(directory, O_PATH);
    this.#byId.set(ROOT_ID, { id: ROOT_ID, ino: 0n, fd, lookups: Infinity, top: [] });
  }

  get(id: number): Inode {
    const inode = this.#byId.get(id);
    assert(inode, 'the kernel uses only inodes that it has not forgotten');
    return inode;
  }

  /** Counts a reference of the kernel. */
  lookUp(parent: Inode, name: Buffer): { inode: Inode; entry: Buffer } {
    const path = childOf(parent, name);
    const fd = openSync(path, O_PATH | constants.O_NOFOLLOW);
    const stats = statOf({ fd });
    const top = [...parent.top, name.toString()].slice(0, 2);
    let inode = this.#byIno.get(stats.ino);
    if (inode === undefined) {
      const target = stats.isSymbolicLink() ? readlinkSync(path, 'buffer') : undefined;
      inode = { id: ++this.#lastId, ino: stats.ino, fd, lookups: 0, top, target };
      this.#byId.set(inode.id, inode);
      this.#byIno.set(inode.ino, inode);
    } else {
      // A new hard link is made from the descriptor's name, and the earlier one may have been deleted.
      closeSync(inode.fd);
      Object.assign(inode, { fd, top });
    }
    inode.lookups++;
    return { inode, entry: encodeEntry(inode.id, stats) };
  }

  forget(id: number, lookups: number): void {
    const inode = this.get(id);
    inode.lookups -= lookups;
    if (inode.lookups > 0) return;
    closeSync(inode.fd);
    this.#byId.delete(id);
    this.#byIno.delete(inode.ino);
  }
}
