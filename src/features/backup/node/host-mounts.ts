import { readFile } from 'node:fs/promises';
import { parseMounts } from '../../../base/mountinfo.ts';

/** mkfs creates it at the top of a disk, so it is not a service's data. */
export const LOST_AND_FOUND = 'lost+found';

/** Returns the visible mount at each mount point. */
export async function readHostMounts() {
  const mounts = parseMounts(await readFile('/proc/self/mountinfo', 'utf8'));
  return new Map(mounts.map((one) => [one.target, one]));
}
