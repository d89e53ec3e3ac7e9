import { labRunDir } from '../../src/base/io/run-directory.ts';
import { createRunDir, removeRunDirs } from '../../src/lab/run-directories.ts';
import type { Teardown } from '../e2e/support/process.ts';
import { own } from './cleanup/index.ts';

/**
 * Gives a data directory outside a lab its own runtime directory, apart from that of an installed agent. It is removed
 * even if the test is killed: a single leftover would keep the labs' shared tmpfs mounted.
 */
export function useRunDir(t: Teardown, dataDir: string): void {
  const path = labRunDir(dataDir);
  own('directory', path);
  createRunDir(path);
  t.teardown(() => removeRunDirs([path]));
}
