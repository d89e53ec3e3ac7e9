/** Holds a rootless lab's sockets if their usual paths are too long. Its private /run is out of its clients' reach. */
import { lstatSync, mkdirSync, rmSync } from 'node:fs';
import { labStateError } from '../state.ts';

/** Ignores TMPDIR, which may be long too, and may differ between commands. */
export const socketDirOf = (prefix: string, ownerUid: number): string =>
  `/tmp/${prefix}-${ownerUid}`;

function isOwnDirectory(path: string): boolean {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  return stats?.isDirectory() === true && stats.uid === process.getuid?.();
}

/** @throws CliError LAB_STATE if another user has taken the name. */
export function createSocketDir(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o700 });
  if (!isOwnDirectory(path))
    throw labStateError(`${path} is not this user's directory: choose another --dir for the lab`);
}

export function removeSocketDir(path: string): void {
  if (isOwnDirectory(path)) rmSync(path, { recursive: true, force: true });
}
