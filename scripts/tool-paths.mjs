// Where the programs that `npm run test:tools` has unpacked are.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';

/** Tasks of other users than root must be able to read this folder. */
export const TOOLS_CACHE = process.env['SHOAL_TEST_TOOLS'] ?? '/var/cache/shoal-tests';
/** Tests compare the `shoal` command with this release of docker's, or a later one. */
const DOCKER_CLI_MIN = 28;

/**
 * Returns the folder above a tool's `bin`, if the tool is installed.
 *
 * @param {string} name A key of `TOOLS` in tools.mjs.
 */
export function toolFolder(name) {
  const folder = join(TOOLS_CACHE, name);
  return existsSync(join(folder, 'bin')) ? folder : undefined;
}

/** Returns PATH's entries, with pyenv's selected Python before its shims, which run several shell scripts at each start. */
function bypassPyenvShims() {
  return (process.env['PATH'] ?? '').split(delimiter).flatMap((directory) => {
    if (!directory.endsWith('pyenv/shims')) return [directory];
    const args = ['-c', 'import sys; print(sys.executable)'];
    const python = spawnSync(join(directory, 'python3'), args, { encoding: 'utf8' }).stdout ?? '';
    return python.includes('pyenv/versions/') ? [dirname(python), directory] : [directory];
  });
}

/** Returns the PATH of tests: the machine's, with Traefik, a second Caddy, and a docker CLI in place of an old one. */
export function buildTestPath() {
  const bin = (/** @type {string} */ name) =>
    toolFolder(name) === undefined ? [] : [join(TOOLS_CACHE, name, 'bin')];
  const docker = spawnSync('docker', ['--version'], { encoding: 'utf8' }).stdout ?? '';
  const first = Number(/\d+/.exec(docker)?.[0]) >= DOCKER_CLI_MIN ? [] : bin('docker-cli-29');
  return [...first, ...bypassPyenvShims(), ...bin('traefik'), ...bin('caddy')].join(delimiter);
}
