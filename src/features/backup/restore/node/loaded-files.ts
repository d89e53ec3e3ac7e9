/** Inspects what a restore command has left in the staged mounts. The service controls these files, so no link is followed. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { constants, createReadStream, createWriteStream, existsSync } from 'node:fs';
import { lstat, open, realpath, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { promisify } from 'node:util';
import { errorCode } from '../../../../base/error.ts';

const REDIS_LOGS = ['appendonlydir', 'appendonly.aof'];

async function find(root: string, ...expression: string[]): Promise<string[]> {
  const args = [await realpath(root), '-type', 'f', ...expression];
  const env = { ...process.env, LC_ALL: 'C' };
  const { stdout } = await promisify(execFile)('find', args, { env }).catch((error) => {
    // A running server may delete files during the search.
    const lines = String(error.stderr).trimEnd().split('\n');
    if (error.code !== 1 || !lines.every((line) => line.endsWith('No such file or directory')))
      throw error;
    return { stdout: String(error.stdout) };
  });
  return stdout.split('\0').slice(0, -1);
}

/** Directories and empty placeholder files, which images and entrypoints create, are not data. */
export const hasData = async (root: string) =>
  (await find(root, '-size', '+0', '-print0', '-quit')).length > 0;

function ignoreMissing(error: unknown): undefined {
  if (errorCode(error) !== 'ENOENT') throw error;
}

async function hashFile(path: string, bytes: number): Promise<string> {
  const file = await open(path, constants.O_NOFOLLOW | constants.O_NONBLOCK);
  const hash = createHash('sha256');
  for await (const chunk of file.createReadStream({ end: bytes })) hash.update(chunk);
  return hash.digest('hex');
}

/** Returns the files that equal the dump, as after `cat > /data/dump.rdb`. */
export async function findDumpCopies(dump: string, roots: readonly string[]): Promise<string[]> {
  const { size } = await stat(dump);
  const copies = [];
  let wanted: string | undefined;
  for (const root of roots)
    for (const path of await find(root, '-size', `${size}c`, '-print0')) {
      wanted ??= await hashFile(dump, size);
      if ((await hashFile(path, size).catch(ignoreMissing)) === wanted) copies.push(path);
    }
  return copies;
}

/**
 * A server that never read such a copy may save its own empty state over it when it stops, as Redis does. This writes
 * the dump again, with the file's owner and mode. The loader must have stopped, so that the paths no longer change.
 */
export async function rewriteDumpCopies(
  dump: string,
  roots: readonly string[],
  copies: readonly string[],
): Promise<void> {
  const realRoots = await Promise.all(roots.map((root) => realpath(root)));
  for (const path of copies) {
    const isIntact =
      realRoots.some((root) => `${path}/`.startsWith(`${root}/`)) &&
      (await realpath(path).catch(ignoreMissing)) === path &&
      (await lstat(path)).isFile();
    if (!isIntact)
      throw new Error(
        'the service removed the file to which shoal.backup.restore wrote the dump: make the command load the dump, and delete its temporary files',
      );
    if (path.endsWith('.rdb') && REDIS_LOGS.some((name) => existsSync(join(dirname(path), name))))
      throw new Error(
        "Redis ignores an RDB file while appendonly is on: deploy it with '--appendonly no', restore, and run 'CONFIG SET appendonly yes' before you change the option back",
      );
    await pipeline(createReadStream(dump), createWriteStream(path));
  }
}
