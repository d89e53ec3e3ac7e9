// Installs npm packages at the lock file's versions: all of them, or only those that the program is built from.
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { readJson } from '../package/files.mjs';
import { report, root, run } from './steps.mjs';

/** The `devDependencies` that are bundled into the program, or needed to build it. */
export const BUILD_DEPENDENCIES = [
  '@dagrejs/dagre',
  'esbuild',
  'node-api-headers',
  'preact',
  'uplot',
];

/** Prefixes the stamp of an installation without the development tools. */
const PARTIAL = 'program:';

// No dependency needs its install script: prebuilt binaries are inside the packages. `npm install` takes the versions of
// the lock file, as `npm ci` does, but accepts one without the binaries of other platforms.
const INSTALL = [
  'install',
  '--no-save',
  // In `prepare`, the options of the calling npm are in the environment.
  '--global=false',
  '--dry-run=false',
  // These override `omit` in the user's configuration. The binaries of esbuild, tsc and koffi are optional dependencies.
  '--include=dev',
  '--include=optional',
  '--ignore-scripts',
  '--no-audit',
  '--no-fund',
  '--loglevel=error',
];

/**
 * Adds the conventional tarball URL to each locked package. The committed lock file has no URLs, so that it works with any
 * registry, and npm would look each one up in the package's whole version history. npm still verifies the locked hashes.
 *
 * @param {{ packages: Record<string, { name?: string, version: string }> }} lock
 * @param {string} registry
 */
function withTarballUrls(lock, registry) {
  const entries = Object.entries(lock.packages).map(([path, entry]) => {
    const name = entry.name ?? path.split('node_modules/').at(-1) ?? '';
    const file = `${name.split('/').at(-1)}-${entry.version}.tgz`;
    const resolved = `${registry.replace(/\/$/, '')}/${name}/-/${file}`;
    return [path, path === '' ? entry : { resolved, ...entry }];
  });
  return { ...lock, packages: Object.fromEntries(entries) };
}

/**
 * npm cannot omit only some `devDependencies`, so it runs in a temporary project with a shorter package.json.
 *
 * @param {string} checkout
 */
async function installForProgram(checkout) {
  const manifest = readJson(join(checkout, 'package.json'));
  const lock = readJson(join(checkout, 'package-lock.json'));
  const devDependencies = Object.fromEntries(
    Object.entries(manifest.devDependencies).filter(([name]) => BUILD_DEPENDENCIES.includes(name)),
  );
  const cwd = join(checkout, 'build/dependencies');
  /** @type {(name: string, value: object) => void} */
  const write = (name, value) => writeFileSync(join(cwd, name), JSON.stringify(value));
  rmSync(cwd, { recursive: true, force: true });
  mkdirSync(cwd, { recursive: true });
  try {
    write('package.json', { ...manifest, devDependencies });
    if (existsSync(join(checkout, '.npmrc')))
      copyFileSync(join(checkout, '.npmrc'), join(cwd, '.npmrc'));
    // Asynchronous, so that the compilers start meanwhile.
    const stdout = await new Promise((resolve) =>
      execFile('npm', ['config', 'get', 'registry'], { cwd }, (_, output) => resolve(output)),
    );
    write('package-lock.json', stdout ? withTarballUrls(lock, stdout.trim()) : lock);
    await run('npm', INSTALL, { cwd, stdio: ['ignore', 2, 'ignore'] }).catch(() => {
      // The registry may use other URLs. This attempt also prints npm's errors.
      report('the installation failed; retrying with the download URLs that the registry lists');
      write('package-lock.json', lock);
      return run('npm', INSTALL, { cwd });
    });
    rmSync(join(checkout, 'node_modules'), { recursive: true, force: true });
    renameSync(join(cwd, 'node_modules'), join(checkout, 'node_modules'));
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

/** @param {'program' | 'all'} scope */
export async function installDependencies(scope, checkout = root) {
  const modules = join(checkout, 'node_modules');
  const stampFile = join(modules, '.shoal-installed');
  // Without paths: a moved or copied checkout keeps its packages.
  const { dependencies, devDependencies } = readJson(join(checkout, 'package.json'));
  const complete = createHash('sha256')
    .update(readFileSync(join(checkout, 'package-lock.json')))
    .update(JSON.stringify([dependencies, devDependencies]))
    .digest('hex');
  const installed = existsSync(stampFile) ? readFileSync(stampFile, 'utf8') : '';
  // Any other `node_modules` is updated in place, so that it keeps its development tools.
  const isPartial = scope === 'program' && (!existsSync(modules) || installed.startsWith(PARTIAL));
  const stamp = isPartial ? `${PARTIAL}${BUILD_DEPENDENCIES}:${complete}` : complete;
  if (installed === stamp) return;
  report(isPartial ? 'installing dependencies' : 'installing dependencies and development tools');
  await (isPartial ? installForProgram(checkout) : run('npm', INSTALL, { cwd: checkout }));
  writeFileSync(stampFile, stamp);
}
