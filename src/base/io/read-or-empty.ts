import { readFileSync } from 'node:fs';
import { attempt } from '../attempt.ts';
import { errorCode } from '../error.ts';

/** Returns `undefined` only if the file does not exist. */
export function readTextIfAny(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if (errorCode(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/** Returns the text of a file; empty if it cannot be read, as after the end of its process in `/proc`. */
export function readOrEmpty(path: string): string {
  return attempt(() => readFileSync(path, 'utf8')) ?? '';
}
