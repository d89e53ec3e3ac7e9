import { accessSync, existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { writeOwnPackage } from '../support/portable-node.ts';
import { run, tryRun } from '../support/run.ts';

/** The tests run an outdated release, and the previous one. */
const COMMITS = {
  '0.6': '7dee229',
  '0.9': '958272f',
} as const;
export type Release = keyof typeof COMMITS;
export const RELEASES = Object.keys(COMMITS) as readonly Release[];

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
    runInstaller(process.execPath, join(partial, 'scripts/setup.mjs'));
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

/** Packs a built release, as its own `node add` would. @returns The tarball's path. */
export function packReleased(built: string, folder: string): string {
  const path = join(folder, 'released.tar.gz');
  writeOwnPackage(path, join(built, 'dist/src/tools/setup/package.js'));
  return path;
}

/** Runs a command that downloads with npm. The runner withholds the registry's CA from tests, so it is restored here. */
function runInstaller(...argv: string[]): void {
  const certificates = process.env['SHOAL_TEST_NPM_CA'];
  const trust = certificates === undefined ? [] : [`NODE_EXTRA_CA_CERTS=${certificates}`];
  run('env', '-u', 'NODE_OPTIONS', ...trust, ...argv);
}
