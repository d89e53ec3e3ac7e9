import { statfs } from 'node:fs/promises';
import type { DiskSpace } from '../disk-space.js';

export async function measureSpace(path: string): Promise<DiskSpace> {
  const { bsize, bavail, blocks, ffree: freeInodes, files: totalInodes } = await statfs(path);
  return { path, freeBytes: bavail * bsize, totalBytes: blocks * bsize, freeInodes, totalInodes };
}
