// Debian's kernel packages, unpacked into a cache. Nothing is installed.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';

export interface Kernel {
  /** `uname -r` prints this. */
  readonly release: string;
  /** The root of the unpacked package. */
  readonly folder: string;
}

const PREFIX = 'linux-image-';
/** Debian 12's meta-packages of each series. The cloud flavour lacks 9p, by which a guest reads its files. */
const META_PACKAGES = new Map([
  ['6.1', 'linux-image-amd64'],
  ['6.12', 'linux-image-6.12-amd64'],
]);
export const SERIES = [...META_PACKAGES.keys()];

function run(cwd: string, program: string, ...args: string[]): string {
  const env = { ...process.env, LC_ALL: 'C' };
  return execFileSync(program, args, { cwd, env, encoding: 'utf8', stdio: 'pipe' });
}

/** Returns the newest package of a series. */
function findPackage(series: string): string {
  const meta = META_PACKAGES.get(series);
  if (meta === undefined)
    throw new Error(`unknown kernel ${series}: name ${SERIES.join(', ')} or a ${PREFIX}* package`);
  const name = run('/', 'apt-cache', 'depends', meta)
    .split(/\s+/)
    .find((word) => word.startsWith(`${PREFIX}${series}.`));
  if (name !== undefined) return name;
  throw new Error(
    `apt has no Linux ${series}: run 'apt-get update' on Debian 12, or name a package`,
  );
}

/** @param wanted One of `SERIES`, or the name of a package. */
export function fetchKernel(wanted: string, cache: string): Kernel {
  const name = /^linux-image-\d[\w.+-]*$/.test(wanted) ? wanted : findPackage(wanted);
  const kernel = { release: name.slice(PREFIX.length), folder: join(cache, name) };
  if (existsSync(kernel.folder)) return kernel;
  process.stderr.write(`fetching ${name}\n`);
  // Renamed into place: an interrupted run leaves no half of a kernel in the cache.
  const partial = `${kernel.folder}.partial`;
  rmSync(partial, { recursive: true, force: true });
  mkdirSync(partial, { recursive: true });
  try {
    run(partial, 'apt-get', 'download', name);
    const [archive = ''] = readdirSync(partial);
    run(partial, 'dpkg-deb', '--extract', archive, 'root');
    const root = join(partial, 'root');
    if (!existsSync(join(root, 'boot', `vmlinuz-${kernel.release}`)))
      throw new Error(`${name} contains no kernel: name the package that it depends on`);
    if (existsSync(join(root, 'usr/lib/modules'))) run(root, 'ln', '-s', 'usr/lib', 'lib');
    // No guest has these devices, and depmod would read all their drivers.
    for (const folder of [
      'sound',
      'drivers/gpu',
      'drivers/media',
      'drivers/net/ethernet',
      'drivers/net/wireless',
    ])
      rmSync(join(root, 'lib/modules', kernel.release, 'kernel', folder), {
        recursive: true,
        force: true,
      });
    run(root, 'busybox', 'depmod', '-b', '.', kernel.release);
    renameSync(root, kernel.folder);
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
  return kernel;
}
