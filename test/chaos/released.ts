import { accessSync, existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { must } from '../e2e/support/process.ts';
import { findPortableNode } from '../support/portable-node.ts';
import { run, tryRun } from '../support/run.ts';

/** The commits of the releases from which the tests upgrade a running swarm. */
const COMMITS = {
  '0.1': 'd3df048',
  '0.5': 'ced4fe4',
  '0.6': '7dee229',
  '0.7': '71ec5bb',
  '0.8': '955b050',
  '0.9': '958272f',
} as const;
export type Release = keyof typeof COMMITS;
export const RELEASES = Object.keys(COMMITS) as readonly Release[];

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

/** @public `scripts/releases.mjs` imports this from the build. */
export const findReleasedDir = (release: Release) =>
  join(packageRoot(), '.shoal', COMMITS[release]);

/** False in a package or a shallow clone. */
export function hasReleasedSource(release: Release): boolean {
  return tryRun('git', '-C', packageRoot(), 'cat-file', '-e', `${COMMITS[release]}^{commit}`);
}

/**
 * Builds a release from git's history, once, with the dependencies of its own lock file.
 *
 * @returns Its folder.
 */
export function buildReleased(release: Release): string {
  const root = packageRoot();
  const folder = findReleasedDir(release);
  if (existsSync(folder)) return folder;
  const partial = `${folder}.${process.pid}`;
  const archive = join(partial, 'source.tar');
  mkdirSync(join(partial, 'build'), { recursive: true });
  try {
    run('git', '-C', root, 'archive', '-o', archive, COMMITS[release]);
    // The linter refuses a second configuration below the root.
    run('tar', '-C', partial, '-xf', archive, '--exclude=biome.json*');
    if (release === '0.1') buildFirstRelease(partial);
    else runInstaller(process.execPath, join(partial, 'scripts/setup.mjs'));
    // Without a compiler, the set-up of a release only warns.
    for (const name of ['shoal-native.node', 'shoal-shim'])
      accessSync(join(partial, 'build', name));
    for (const name of ['source.tar', 'src', 'test', 'bench', 'docs'])
      rmSync(join(partial, name), { recursive: true });
    // Another test may have finished the same build meanwhile.
    if (!existsSync(folder)) renameSync(partial, folder);
    return folder;
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
}

/** Release 0.5 packs itself, as it does for its own `node add`. */
export async function packReleased(folder: string): Promise<string> {
  const path = join(folder, 'released.tar.gz');
  const module = join(buildReleased('0.5'), 'dist/src/cli/setup/package.js');
  const script = `import(process.argv[1]).then(async ({ readPackages }) =>
    fs.writeFileSync(process.argv[2], (await readPackages()[0].pack()).bytes))`;
  await must([findPortableNode(), '-e', script, module, path], {
    timeoutMs: 120_000,
    env: { NODE_OPTIONS: '' },
  });
  return path;
}

/** Runs a command that downloads with npm. The runner withholds the registry's CA from tests, so it is restored here. */
function runInstaller(...argv: string[]): void {
  const certificates = process.env['SHOAL_TEST_NPM_CA'];
  const trust = certificates === undefined ? [] : [`NODE_EXTRA_CA_CERTS=${certificates}`];
  run('env', '-u', 'NODE_OPTIONS', ...trust, ...argv);
}

/** The bundle also exports the store, from which the golden log of level 1 is recorded. */
function buildFirstRelease(folder: string): void {
  const modules = join(packageRoot(), 'node_modules');
  runInstaller('npm', 'install', '--prefix', folder, '--omit=dev', ...INSTALL_FLAGS);
  run(
    join(modules, '.bin/esbuild'),
    ...ENTRY_POINTS.map((path) => join(folder, 'src', path)),
    ...['--bundle', '--splitting', '--format=esm', '--platform=node', '--external:koffi'],
    ...['--main-fields=module,main', '--entry-names=[name]', `--banner:js=${BANNER}`],
    `--outdir=${join(folder, 'dist')}`,
  );
  run('sh', '-ec', COMPILE, folder, join(modules, 'node-api-headers/include'));
}
