import { constants, write as writeCallback } from 'node:fs';
import { open, readdir, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { errorCode } from '../../../../base/error.ts';
import {
  makePrivateFolder,
  PRIVATE_FILE_MODE,
  syncFolder,
} from '../../../../base/io/durable-files.ts';
import { flushed } from '../../../../base/io/slow-disk.ts';
import { diskFull } from '../../core/errors.ts';

/** File operations of the storage; tests substitute files that fail or lose writes. */
export interface StorageFile {
  /** Returns less than `lengthBytes` only at the end of the file. */
  read(offsetBytes: number, lengthBytes: number): Promise<Buffer>;
  /** Writes all bytes. In `durable` mode they are on disk when this resolves. */
  write(bytes: Uint8Array, offsetBytes: number): Promise<void>;
  sync(): Promise<void>;
  truncate(sizeBytes: number): Promise<void>;
  close(): Promise<void>;
}

/**
 * - `read`, `update`: open an existing file.
 * - `create`: create or truncate, with mode 0600.
 * - `durable`: open an existing file with O_DSYNC. One thread pool job per flush, where write and fdatasync take two.
 */
export type OpenMode = 'read' | 'update' | 'create' | 'durable';

export interface FileLayer {
  makeFolder(path: string): Promise<void>;
  list(folder: string): Promise<readonly { readonly name: string; readonly sizeBytes: number }[]>;
  open(path: string, mode: OpenMode): Promise<StorageFile>;
  rename(from: string, to: string): Promise<void>;
  /** Succeeds if the file does not exist. */
  remove(path: string): Promise<void>;
  /** Makes created, renamed and removed names durable. */
  syncFolder(path: string): Promise<void>;
}

const FLAGS: Readonly<Record<OpenMode, number>> = {
  read: constants.O_RDONLY,
  update: constants.O_RDWR,
  create: constants.O_RDWR | constants.O_CREAT | constants.O_TRUNC,
  durable: constants.O_RDWR | constants.O_DSYNC,
};

export const realFiles: FileLayer = {
  makeFolder: makePrivateFolder,
  async list(folder) {
    const names = await readdir(folder);
    const found = await Promise.all(
      names.map(async (name) => ({ name, sizeBytes: (await stat(join(folder, name))).size })),
    );
    return found.sort((a, b) => (a.name < b.name ? -1 : 1));
  },
  async open(path, mode) {
    const handle = await open(path, FLAGS[mode], PRIVATE_FILE_MODE);
    const writing = new Set<Promise<void>>();
    return {
      async read(offsetBytes, lengthBytes) {
        const target = Buffer.allocUnsafe(lengthBytes);
        let done = 0;
        while (done < lengthBytes) {
          const rest = target.subarray(done);
          const { bytesRead } = await handle.read(rest, 0, rest.length, offsetBytes + done);
          if (bytesRead === 0) break;
          done += bytesRead;
        }
        return target.subarray(0, done);
      },
      write(bytes, offsetBytes) {
        const written = writeAll(handle.fd, bytes, offsetBytes).finally(() =>
          writing.delete(written),
        );
        writing.add(written);
        return mode === 'durable' ? flushed(written) : written;
      },
      sync: () => flushed(handle.sync()),
      truncate: (sizeBytes) => handle.truncate(sizeBytes),
      async close() {
        // These writes bypass the handle. After close, the file descriptor could be reused for another file.
        await Promise.allSettled(writing);
        await handle.close();
      },
    };
  },
  rename,
  remove: (path) => rm(path, { force: true }),
  syncFolder,
};

/** Callback API: every commit passes here, and `FileHandle.write` takes some microseconds longer. */
function writeAll(fd: number, bytes: Uint8Array, offsetBytes: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let done = 0;
    const next = () =>
      writeCallback(fd, bytes, done, bytes.length - done, offsetBytes + done, (error, count) => {
        if (error !== null) return reject(error);
        done += count;
        if (done >= bytes.length) return resolve();
        next();
      });
    next();
  });
}

/** Closes the file after `use`. */
export async function withFile<Result>(
  files: FileLayer,
  path: string,
  mode: OpenMode,
  use: (file: StorageFile) => Promise<Result>,
): Promise<Result> {
  const file = await files.open(path, mode);
  return use(file).finally(() => file.close());
}

/** Disk or quota full. */
export function isSpaceError(error: unknown): boolean {
  return ['ENOSPC', 'EDQUOT'].includes(errorCode(error));
}

export const orDiskFull = (path: string, error: unknown) =>
  isSpaceError(error) ? diskFull(path, error) : error;
