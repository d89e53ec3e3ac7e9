import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

/** Returns a program's file in the `PATH`, without starting a process. */
export function findInstalled(program: string): string | undefined {
  const path = process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin';
  return path
    .split(delimiter)
    .map((dir) => join(dir, program))
    .find(existsSync);
}

export const isInstalled = (program: string): boolean => findInstalled(program) !== undefined;
