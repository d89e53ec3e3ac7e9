import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The folder of package.json; this module runs from `src` in tests, otherwise from `dist`. */
export function packageRoot(): string {
  let folder = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(folder, 'package.json')) && folder !== dirname(folder)) {
    folder = dirname(folder);
  }
  return folder;
}

/** Path of a built program of the package, such as `main.js`. */
export function builtProgram(name: string): string {
  return join(packageRoot(), 'dist', name);
}

export const NATIVE_PARTS = ['shoal-native.node', 'shoal-shim', 'shoal-load'];

/** Path of a compiled part: in `build` of a checkout, in a folder for each architecture in a package. */
export function nativePart(name: string): string {
  const built = join(packageRoot(), 'build', name);
  return existsSync(built) ? built : join(packageRoot(), 'build', process.arch, name);
}
