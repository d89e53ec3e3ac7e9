import { type StatsFs, statfsSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import type { DiskSpace } from '../disk-space.ts';

function toDiskSpace(path: string, stats: StatsFs): DiskSpace {
  const { bsize, bavail, blocks, ffree: freeInodes, files: totalInodes } = stats;
  return { path, freeBytes: bavail * bsize, totalBytes: blocks * bsize, freeInodes, totalInodes };
}

export const measureSpace = async (path: string) => toDiskSpace(path, await statfs(path));

export const measureSpaceSync = (path: string) => toDiskSpace(path, statfsSync(path));
