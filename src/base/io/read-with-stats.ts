import type { Stats } from 'node:fs';

/** Both results are of the same file, even if its path is replaced meanwhile. */
export function readWithStats(path: string): { bytes: Buffer; stats: Stats } {
  // In a launcher, `import` would load the streams and promises of this module too.
  const fs = process.getBuiltinModule('node:fs');
  const fd = fs.openSync(path, 'r');
  try {
    return { stats: fs.fstatSync(fd), bytes: fs.readFileSync(fd) };
  } finally {
    fs.closeSync(fd);
  }
}
