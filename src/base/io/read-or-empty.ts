import { readFileSync } from 'node:fs';

/** Returns the text of a file; empty if it cannot be read, as after the end of its process in `/proc`. */
export function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
