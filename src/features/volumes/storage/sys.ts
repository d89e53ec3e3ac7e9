/** Node has no functions for these calls of the C library. They are loaded at the first use. */
import { open } from 'node:fs/promises';
import { constants } from 'node:os';
import { promisify } from 'node:util';

const AT_FDCWD = -100;
const RENAME_EXCHANGE = 2;
const SEEK_DATA = 3;
/** Linux limits a value, and the list of names, to this size (xattr(7)). */
const XATTR_BYTES_MAX = 65_536;

let loaded: ReturnType<typeof load> | undefined;

export function loadSys() {
  loaded ??= load();
  return loaded;
}

async function load() {
  const { libcFunction, readErrno, readErrnoName } = await import('../../../base/io/ffi.ts');
  const llistxattr = libcFunction('llistxattr', 'long', ['void *', 'void *', 'size_t']);
  const lgetxattr = libcFunction('lgetxattr', 'long', ['void *', 'void *', 'void *', 'size_t']);
  const renameat2 = libcFunction('renameat2', 'int', ['int', 'str', 'int', 'str', 'uint']);
  const lseek = libcFunction('lseek', 'long', ['int', 'long', 'int']);
  const syncfs = promisify(libcFunction('syncfs', 'int', ['int']).async);
  const buffer = Buffer.alloc(XATTR_BYTES_MAX);
  const terminated = (bytes: Buffer) => Buffer.concat([bytes, Buffer.of(0)]);
  const failure = (syscall: string, path: unknown) => {
    const code = readErrnoName();
    return Object.assign(new Error(`${code}: ${syscall} '${path}'`), { code, syscall });
  };
  return {
    /** Returns a file's extended attributes, sorted by name. It does not follow a symbolic link. */
    readAttributes(path: Buffer): [name: string, value: Buffer][] {
      const file = terminated(path);
      const length = Number(llistxattr(file, buffer, buffer.length));
      if (length < 0 && readErrno() === constants.errno.ENOTSUP) return [];
      if (length < 0) throw failure('llistxattr', path);
      const names = buffer.toString('latin1', 0, length).split('\0').slice(0, -1).sort();
      return names.map((name) => {
        const key = terminated(Buffer.from(name, 'latin1'));
        const size = Number(lgetxattr(file, key, buffer, buffer.length));
        if (size < 0) throw failure('lgetxattr', path);
        return [name, Buffer.from(buffer.subarray(0, size))];
      });
    },
    /** Returns the first offset from `offset` on that may be no hole, or `undefined` if only a hole follows (lseek(2)). */
    findData(fd: number, offset: number): number | undefined {
      const found = Number(lseek(fd, offset, SEEK_DATA));
      return found < 0 && readErrno() === constants.errno.ENXIO
        ? undefined
        : Math.max(found, offset);
    },
    /** Swaps two folders atomically. */
    exchange(a: string, b: string): void {
      if (renameat2(AT_FDCWD, a, AT_FDCWD, b, RENAME_EXCHANGE) < 0) throw failure('renameat2', b);
    },
    /** Writes everything on the folder's file system to the disk. */
    async syncFileSystem(path: string): Promise<void> {
      await using folder = await open(path, 'r');
      if ((await syncfs(folder.fd)) !== 0)
        throw new Error(
          `the disk failed to store ${path}: check its free space and the kernel log`,
        );
    },
  };
}
