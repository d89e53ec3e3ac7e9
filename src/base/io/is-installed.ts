import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

/** Returns whether a program is in the `PATH`, without starting a process. */
export function isInstalled(program: string): boolean {
  const path = process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin';
  return path.split(delimiter).some((dir) => existsSync(join(dir, program)));
}
