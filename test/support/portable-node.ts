import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { run } from './run.ts';

const IS_SHARED = `Object.entries(process.config.variables).some(
  ([name, value]) => name.startsWith('node_shared') && value === true)`;

/**
 * Returns a Node that can be copied to another host: that of the test, or else the first such one in `PATH`. A Node with
 * shared libraries, as conda's is, would make `node add` download one, and test hosts have no route to the outside.
 */
export function findPortableNode(): string {
  const others = (process.env['PATH'] ?? '').split(delimiter).map((dir) => join(dir, 'node'));
  const found = [process.execPath, ...others].find(
    (path) => existsSync(path) && run(path, '-p', IS_SHARED).trim() === 'false',
  );
  if (found === undefined)
    throw new Error('no Node in PATH can be copied to a test host: add one from nodejs.org');
  return found;
}

/** Writes the package of this checkout with that Node to `path`, as `node add` would pack it. */
export function writeOwnPackage(
  path: string,
  module = join(packageRoot(), 'dist/src/setup/package.js'),
): void {
  const script = `import(process.argv[1]).then(async ({ packOwnProgram }) =>
    fs.writeFileSync(process.argv[2], (await packOwnProgram().pack()).bytes))`;
  run('env', '-u', 'NODE_OPTIONS', findPortableNode(), '-e', script, module, path);
}
