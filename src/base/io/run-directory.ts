import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';

/** `RuntimeDirectory` of `shoal.service`. A client that finds it assumes that it runs on a node. */
export const SERVICE_RUN_DIR = '/run/shoal';
/** Parent of the runtime directories of all labs. It exists only while a lab does. */
export const LAB_RUN_ROOT = '/run/shoal-lab';

/** The runtime directory that a lab creates for a data directory. Its path is short enough for unix sockets. */
export function labRunDir(dataDir: string): string {
  const hash = createHash('sha256').update(resolve(dataDir)).digest('hex');
  return join(LAB_RUN_ROOT, hash.slice(0, 12));
}

/**
 * Returns the directory for an agent's internal sockets and in-memory files. It depends only on the data directory, so
 * the agent, its successor and the commands that clean up after it agree without sharing a setting.
 */
export function findRunDir(dataDir: string): string {
  const inLab = labRunDir(dataDir);
  return existsSync(inLab) ? inLab : SERVICE_RUN_DIR;
}
