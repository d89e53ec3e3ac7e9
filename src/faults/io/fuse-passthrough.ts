/** Serves a directory of volumes through FUSE, unchanged except for what a gate delays or refuses. */
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { createServer } from 'node:net';
import { constants as os } from 'node:os';
import { promisify } from 'node:util';
import { attempt } from '../../base/attempt.ts';
import { errorCode } from '../../base/error.ts';
import type { DiskAccess } from '../core/disk-effects.ts';
import * as fuse from '../wire/fuse.ts';
import { childOf, type Inode, InodeTable, pathOf, statOf } from './fuse-inodes.ts';

const { O_CREAT, O_DIRECT, O_DSYNC, O_EXCL, S_IFIFO, S_IFMT, S_IFREG, S_IFSOCK } = fs.constants;
const { OPCODE, readName, readU64 } = fuse;
const O_ACCMODE = 3;
const S_ISGID = 0o2000n;
const FALLOC_FL_KEEP_SIZE = 1;
const EMPTY = Buffer.alloc(0);

const read = promisify(fs.read);
const fsync = promisify(fs.fsync);
const fdatasync = promisify(fs.fdatasync);

export interface VolumeGate {
  /** Resolves when the access may proceed, or rejects with an error whose `code` the caller gets. */
  admit(volume: string, access: DiskAccess): Promise<void>;
  isFull(volume: string): boolean;
}

const failure = (code: string) => Object.assign(new Error(code), { code });

/** Both runtimes keep a volume's files in `NAME/_data`. Shoal's own records lie beside that, and are never affected. */
const volumeOf = ({ top: [name, data] }: Inode) => (data === '_data' ? name : undefined);

export class Passthrough {
  readonly #inodes: InodeTable;
  readonly #gate: VolumeGate;
  /** The names of each open directory, as of the start of its listing. */
  readonly #listings = new Map<number, Buffer[]>();

  /** The process's umask must be 0, because the kernel has applied the caller's. */
  constructor(directory: string, gate: VolumeGate) {
    this.#inodes = new InodeTable(directory);
    this.#gate = gate;
  }

  /** Occupies one thread of libuv's pool until the mount is gone. @param device A mounted /dev/fuse. */
  async serve(device: number): Promise<void> {
    const buffer = Buffer.alloc(fuse.REQUEST_BYTES_MAX);
    for (;;) {
      try {
        const { bytesRead } = await read(device, buffer, 0, buffer.length, null);
        void this.#reply(device, fuse.decodeRequest(Buffer.from(buffer.subarray(0, bytesRead))));
      } catch (error) {
        if (errorCode(error) === 'ENODEV') return;
        if (!['ENOENT', 'EINTR', 'EAGAIN'].includes(errorCode(error) ?? '')) throw error;
      }
    }
  }

  async #reply(device: number, request: fuse.FuseRequest): Promise<void> {
    const { opcode, unique, nodeId, body } = request;
    // These three have no reply. As on a real disk, a signal does not interrupt a slow operation.
    if (opcode === OPCODE.interrupt) return;
    if (opcode === OPCODE.forget) return this.#inodes.forget(nodeId, readU64(body, 0));
    if (opcode === OPCODE.batchForget) {
      for (let at = 8; at < body.length; at += 16)
        this.#inodes.forget(readU64(body, at), readU64(body, at + 8));
      return;
    }
    const reply = await this.#handle(request).then(
      (result) => fuse.encodeReply(unique, 0, result ?? EMPTY),
      (error) => {
        const errno = os.errno[errorCode(error) as keyof typeof os.errno] ?? os.errno.EIO;
        return fuse.encodeReply(unique, errno, EMPTY);
      },
    );
    // This fails only if the caller or the mount is gone.
    attempt(() => fs.writevSync(device, reply));
  }

  async #handle(request: fuse.FuseRequest): Promise<Buffer | undefined> {
    const { opcode, nodeId, body } = request;
    if (opcode === OPCODE.init) return fuse.encodeInit();
    const inode = this.#inodes.get(nodeId || fuse.ROOT_ID);
    switch (opcode) {
      case OPCODE.lookup:
        return this.#inodes.lookUp(inode, readName(body, 0)).entry;
      case OPCODE.getattr:
        return fuse.encodeAttributes(statOf(inode));
      case OPCODE.setattr:
        return this.#setAttributes(inode, body);
      case OPCODE.readlink:
        return inode.target;
      case OPCODE.statfs:
        return this.#measureSpace(inode);
      case OPCODE.open:
        return openFile(inode, body.readUInt32LE(0));
      case OPCODE.opendir:
        return fuse.encodeOpened(fs.openSync(pathOf(inode), 'r'), false);
      case OPCODE.readdir:
        return this.#list(inode, body);
      case OPCODE.release:
      case OPCODE.releasedir:
        this.#listings.delete(readU64(body, 0));
        return void fs.closeSync(readU64(body, 0));
      case OPCODE.read:
        return this.#read(inode, body);
      case OPCODE.write:
        return this.#write(inode, body);
      case OPCODE.fallocate:
        return void (await this.#allocate(inode, body));
      case OPCODE.fsync:
      case OPCODE.fsyncdir:
        await this.#admit(inode, 'sync');
        return void (await (body.readUInt32LE(8) & 1 ? fdatasync : fsync)(readU64(body, 0)));
      default:
        return this.#changeDirectory(inode, request);
    }
  }

  async #changeDirectory(parent: Inode, request: fuse.FuseRequest): Promise<Buffer | undefined> {
    const { opcode, body } = request;
    const add = async (nameAt: number, make: (path: Buffer) => unknown) => {
      await this.#admit(parent, 'grow');
      const name = readName(body, nameAt);
      await make(childOf(parent, name));
      const gid = statOf(parent).mode & S_ISGID ? -1 : request.gid;
      if (opcode !== OPCODE.link) fs.lchownSync(childOf(parent, name), request.uid, gid);
      return this.#inodes.lookUp(parent, name);
    };
    switch (opcode) {
      case OPCODE.create: {
        const { inode, entry } = await add(16, (path) => createFile(path, body.readUInt32LE(4)));
        return Buffer.concat([entry, openFile(inode, body.readUInt32LE(0))]);
      }
      case OPCODE.mknod:
        return (await add(16, (path) => createSpecial(parent, path, body.readUInt32LE(0)))).entry;
      case OPCODE.mkdir:
        return (await add(8, (path) => fs.mkdirSync(path, body.readUInt32LE(0)))).entry;
      case OPCODE.symlink: {
        const target = readName(body, body.indexOf(0) + 1);
        return (await add(0, (path) => fs.symlinkSync(target, path))).entry;
      }
      case OPCODE.link: {
        const source = this.#inodes.get(readU64(body, 0));
        const link = (path: Buffer) => fs.linkSync(fs.readlinkSync(pathOf(source), 'buffer'), path);
        return (await add(8, link)).entry;
      }
      case OPCODE.unlink:
      case OPCODE.rmdir: {
        await this.#admit(parent, 'change');
        const remove = opcode === OPCODE.rmdir ? fs.rmdirSync : fs.unlinkSync;
        return void remove(childOf(parent, readName(body, 0)));
      }
      case OPCODE.rename: {
        await this.#admit(parent, 'change');
        const name = readName(body, 8);
        const to = childOf(this.#inodes.get(readU64(body, 0)), readName(body, 9 + name.length));
        return void fs.renameSync(childOf(parent, name), to);
      }
      default:
        // The kernel then falls back to its own implementation, or reports the operation as unsupported.
        throw failure('ENOSYS');
    }
  }

  async #admit(inode: Inode, access: DiskAccess): Promise<void> {
    const volume = volumeOf(inode);
    if (volume !== undefined) await this.#gate.admit(volume, access);
  }

  #admitWrite(inode: Inode, endOffset: number): Promise<void> {
    return this.#admit(inode, endOffset > statOf(inode).size ? 'grow' : 'change');
  }

  async #read(inode: Inode, body: Buffer): Promise<Buffer> {
    const { handle, offset, size } = fuse.decodeTransfer(body);
    await this.#admit(inode, 'read');
    const data = Buffer.allocUnsafe(size);
    return data.subarray(0, fs.readSync(handle, data, 0, size, offset));
  }

  async #write(inode: Inode, body: Buffer): Promise<Buffer> {
    const { handle, offset, size, openFlags, data } = fuse.decodeTransfer(body);
    await this.#admitWrite(inode, offset + size);
    if (openFlags & O_DIRECT) await this.#admit(inode, 'sync');
    const written = fs.writeSync(handle, data, 0, size, offset);
    // The kernel follows a synchronous write with an fsync request, unless the write is direct.
    if (openFlags & O_DIRECT && openFlags & O_DSYNC) await fdatasync(handle);
    return fuse.encodeWritten(written);
  }

  /** A file's size stands for its allocated space, so only that changes. */
  async #allocate(inode: Inode, body: Buffer): Promise<void> {
    const mode = body.readUInt32LE(24);
    if (mode & ~FALLOC_FL_KEEP_SIZE) throw failure('EOPNOTSUPP');
    const size = readU64(body, 8) + readU64(body, 16);
    await this.#admitWrite(inode, size);
    if (mode === 0 && size > statOf(inode).size) fs.ftruncateSync(readU64(body, 0), size);
  }

  async #setAttributes(inode: Inode, body: Buffer): Promise<Buffer> {
    const { mode, uid, gid, size, atime, mtime } = fuse.decodeChanges(body);
    if (size !== undefined) await this.#admitWrite(inode, size);
    const path = pathOf(inode);
    if (size !== undefined) fs.truncateSync(path, size);
    if ((uid ?? gid) !== undefined) fs.chownSync(path, uid ?? -1, gid ?? -1);
    if (mode !== undefined) fs.chmodSync(path, mode & 0o7777);
    if ((atime ?? mtime) !== undefined) {
      const { atimeMs, mtimeMs } = fs.fstatSync(inode.fd);
      fs.utimesSync(path, atime ?? atimeMs / 1000, mtime ?? mtimeMs / 1000);
    }
    return fuse.encodeAttributes(statOf(inode));
  }

  #measureSpace(inode: Inode): Buffer {
    const space = fs.statfsSync(pathOf(inode));
    const volume = volumeOf(inode);
    const isFull = volume !== undefined && this.#gate.isFull(volume);
    return fuse.encodeSpace(isFull ? { ...space, bfree: 0, bavail: 0 } : space);
  }

  #list(directory: Inode, body: Buffer): Buffer {
    const { handle, offset, size } = fuse.decodeTransfer(body);
    const names = (offset > 0 && this.#listings.get(handle)) || [
      ...['.', '..'].map((name) => Buffer.from(name)),
      ...fs.readdirSync(pathOf(directory), 'buffer'),
    ];
    this.#listings.set(handle, names);
    const entries: Buffer[] = [];
    for (let i = offset, free = size; i < names.length; i++) {
      const name = names[i] as Buffer;
      const stats = fs.lstatSync(childOf(directory, name), { bigint: true, throwIfNoEntry: false });
      const entry = stats ? fuse.encodeDirent(name, stats, i + 1) : EMPTY;
      free -= entry.length;
      if (free < 0) break;
      entries.push(entry);
    }
    return Buffer.concat(entries);
  }
}

/** The kernel implements the other flags: it supplies the offset of an append, and requests truncations and syncs. */
const openFile = (inode: Inode, flags: number) =>
  fuse.encodeOpened(fs.openSync(pathOf(inode), flags & O_ACCMODE), true);

const createFile = (path: Buffer, mode: number) =>
  fs.closeSync(fs.openSync(path, O_CREAT | O_EXCL, mode & 0o7777));

/** Node has no mknod(2). The detour through a temporary name suits both `mkfifo` and the length of a socket's address. */
async function createSpecial(parent: Inode, path: Buffer, mode: number): Promise<void> {
  const type = mode & S_IFMT;
  if (type === S_IFREG) return createFile(path, mode);
  if (type !== S_IFIFO && type !== S_IFSOCK) throw failure('EPERM');
  const temporary = `/proc/${process.pid}/fd/${parent.fd}/.${randomUUID()}`;
  const server = type === S_IFSOCK ? createServer().listen(temporary) : undefined;
  if (server === undefined) execFileSync('mkfifo', [temporary]);
  try {
    if (server !== undefined) await once(server, 'listening');
    fs.chmodSync(temporary, mode & 0o7777);
    fs.renameSync(temporary, path);
  } finally {
    server?.close();
  }
}
