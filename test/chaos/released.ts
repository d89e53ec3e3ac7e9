import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { run, tryRun } from '../../bench/support/run.js';
import { packageRoot } from '../../src/base/io/package-root.js';

/** Release 0.1, the oldest from which a swarm can be upgraded. */
export const RELEASED_COMMIT = 'd3df048';

const ENTRY_POINTS = [
  'main.ts',
  'agent/dataplane-worker.ts',
  'gossip/io/swim-worker.ts',
  'control/store/core/machine.ts',
];
const INSTALL_FLAGS = ['--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund'];
/** For dependencies that are CommonJS modules. The test loader would rewrite the usual spelling of the URL. */
const BANNER =
  "import { createRequire as requireAt } from 'node:module'; const require = requireAt(import.meta['url']);";
/** Without optimization, which would take several times longer. */
const COMPILE = `cd "$0"
c++ -std=c++17 src/runtime/host/native/*.cc -o build/shoal-shim
find src/dataplane/native -name '*.cc' |
  xargs -P 2 -I {} c++ -std=c++17 -fno-exceptions -fPIC -DNAPI_VERSION=8 -I "$1" -c {} -o {}.o
c++ -shared -pthread $(find src -name '*.o') -o build/shoal-native.node`;

/** False in a package or a shallow clone. */
export function hasReleasedSource(): boolean {
  return tryRun('git', '-C', packageRoot(), 'cat-file', '-e', `${RELEASED_COMMIT}^{commit}`);
}

/**
 * Builds the released version from git's history, once, with the dependencies of its own lock file.
 *
 * @returns Its folder.
 */
export function buildReleased(): string {
  const root = packageRoot();
  const folder = join(root, '.shoal', RELEASED_COMMIT);
  if (existsSync(folder)) return folder;
  const partial = `${folder}.${process.pid}`;
  const archive = join(partial, 'source.tar');
  mkdirSync(join(partial, 'build'), { recursive: true });
  try {
    run(
      'git',
      '-C',
      root,
      'archive',
      '-o',
      archive,
      RELEASED_COMMIT,
      'bin',
      'src',
      'package*.json',
    );
    run('tar', '-C', partial, '-xf', archive);
    run('npm', 'install', '--prefix', partial, '--omit=dev', ...INSTALL_FLAGS);
    run(
      join(root, 'node_modules/.bin/esbuild'),
      ...ENTRY_POINTS.map((path) => join(partial, 'src', path)),
      ...['--bundle', '--splitting', '--format=esm', '--platform=node', '--external:koffi'],
      ...['--main-fields=module,main', '--entry-names=[name]', `--banner:js=${BANNER}`],
      `--outdir=${join(partial, 'dist')}`,
    );
    run('sh', '-ec', COMPILE, partial, join(root, 'node_modules/node-api-headers/include'));
    for (const path of [archive, join(partial, 'src')]) rmSync(path, { recursive: true });
    renameSync(partial, folder);
    return folder;
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
}
