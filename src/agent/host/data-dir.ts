import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { errorCode } from '../../base/error.ts';
import { startTimeOf } from '../../base/io/process-stat.ts';
import { readTextIfAny } from '../../base/io/read-or-empty.ts';
import { PreflightError } from '../../model/preflight-error.ts';

export const LOCK_FILE = 'agent.lock';

/** The running process that has locked the data directory. */
export function lockHolder(dataDir: string): number | undefined {
  const [pid, startTime = ''] = readTextIfAny(join(dataDir, LOCK_FILE))?.split(' ') ?? [];
  return startTimeOf(Number(pid)) === startTime ? Number(pid) : undefined;
}

/** Releases the lock of the program that this process ran before execve(2). */
export function releaseOwnLock(dataDir: string): void {
  if (lockHolder(dataDir) === process.pid) rmSync(join(dataDir, LOCK_FILE));
}

/** Node's recursive mkdir reports ENOENT in place of EROFS or ENOSPC. */
function makeFolder(path: string): void {
  if (existsSync(path)) return;
  makeFolder(dirname(path));
  try {
    mkdirSync(path, 0o700);
  } catch (error) {
    if (!existsSync(path)) throw error;
  }
}

/**
 * Locks the data directory for this process. Replaces the lock of an agent that has exited.
 *
 * @returns Releases the lock.
 * @throws PreflightError PREFLIGHT_LOCKED
 */
export function lockDataDir(dataDir: string): Disposable {
  makeFolder(dataDir);
  const path = join(dataDir, LOCK_FILE);
  const own = `${process.pid} ${startTimeOf(process.pid) ?? ''}`;
  for (let attempt = 0; attempt < 3; attempt++) {
    try {
      writeFileSync(path, own, { flag: 'wx', mode: 0o600 });
      return { [Symbol.dispose]: () => rmSync(path, { force: true }) };
    } catch (error) {
      if (errorCode(error) !== 'EEXIST') throw error;
    }
    const pid = lockHolder(dataDir);
    if (pid !== undefined) {
      throw new PreflightError(
        { code: 'PREFLIGHT_LOCKED' },
        `another agent (process ${pid}) uses ${dataDir}: stop it, or choose another --data-dir; use --replace to take over from it`,
      );
    }
    rmSync(path, { force: true });
  }
  throw new PreflightError(
    { code: 'PREFLIGHT_LOCKED' },
    `the lock file ${path} cannot be replaced: delete it, and start the agent again`,
  );
}

const NOT_A_FOLDER = 'is not a directory: remove the file in its path';
const NOT_WRITABLE = 'is not writable: correct its permissions';
const PROBLEMS: Readonly<Record<string, string>> = {
  EROFS: 'is on a read-only file system: mount it read-write',
  ENOSPC: 'is on a full file system: free some space',
  EDQUOT: 'exceeds its disk quota: free some space',
  EACCES: NOT_WRITABLE,
  EPERM: NOT_WRITABLE,
  EEXIST: NOT_A_FOLDER,
  ENOTDIR: NOT_A_FOLDER,
};

const contains = (folder: string, path: string) =>
  `${resolve(path)}/`.startsWith(`${resolve(folder)}/`);

/** Adds cause and remedy to a failed write in the data directory. Returns other errors unchanged. */
export function explainDataDirError(dataDir: string, error: unknown): unknown {
  const { code = '', path, syscall } = error as NodeJS.ErrnoException;
  // Errors of calls on a descriptor have no path; a starting agent writes no other files.
  const isRelated =
    path === undefined
      ? syscall === 'write' || syscall === 'fsync'
      : contains(dataDir, path) || contains(path, dataDir);
  if (!isRelated || PROBLEMS[code] === undefined) return error;
  return new PreflightError(
    { code: 'PREFLIGHT_DATA_DIR' },
    `the data directory ${dataDir} ${PROBLEMS[code]}, or choose another --data-dir`,
  );
}
