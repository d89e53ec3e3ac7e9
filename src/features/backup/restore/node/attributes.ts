/** Transfers the attributes of a directory that cannot be replaced, such as a mount point. */
import { chmod, chown, open, stat, utimes } from 'node:fs/promises';
import { readXattrs, writeXattrs } from '../../copy/io/sys.ts';

/** Reads them now, and returns the function that gives them to a directory. */
export async function captureAttributes(path: string) {
  const { uid, gid, mode, atime, mtime } = await stat(path);
  await using handle = await open(path);
  const xattrs = readXattrs(handle.fd);
  return async (target: string): Promise<void> => {
    await chown(target, uid, gid);
    writeXattrs(Buffer.from(target).toString('latin1'), xattrs);
    await chmod(target, mode & 0o7777);
    await utimes(target, atime, mtime);
  };
}
