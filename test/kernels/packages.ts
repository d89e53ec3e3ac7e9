// Debian's packages for guests, unpacked into a cache. Nothing is installed.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { basename, join } from 'node:path';

export interface Kernel {
  /** `uname -r` prints this. */
  readonly release: string;
  /** The root of the unpacked package. */
  readonly folder: string;
}

export interface KernelSource {
  /** The options of apt that select the suite and the architecture. */
  readonly apt: readonly string[];
  /** The meta-package of each series. The cloud flavour lacks 9p, by which a guest reads its files. */
  readonly series: Readonly<Record<string, string>>;
}

const PREFIX = 'linux-image-';
const ETHERNET = 'drivers/net/ethernet';
const UNUSED_MODULES = ['sound', 'drivers/gpu', 'drivers/media', 'drivers/net/wireless'];

function run(cwd: string, program: string, ...args: string[]): string {
  const env = { ...process.env, LC_ALL: 'C' };
  return execFileSync(program, args, { cwd, env, encoding: 'utf8', stdio: 'pipe' });
}

/** Returns the newest package of a series. */
function findPackage(series: string, source: KernelSource): string {
  const known = Object.keys(source.series);
  const meta = known.includes(series) ? source.series[series] : undefined;
  if (meta === undefined)
    throw new Error(`unknown kernel ${series}: name ${known.join(', ')} or a ${PREFIX}* package`);
  const name = run('/', 'apt-cache', ...source.apt, 'depends', meta)
    .split(/\s+/)
    .find((word) => word.startsWith(`${PREFIX}${series}.`));
  if (name !== undefined) return name;
  throw new Error(
    `apt has no Linux ${series}: run 'apt-get update' on Debian 12, or name a package`,
  );
}

/** Unpacks the packages into `folder`, unless it exists. `finish` completes the files before they get there. */
function unpack(
  apt: readonly string[],
  listNames: () => readonly string[],
  folder: string,
  finish: (root: string) => void,
): void {
  if (existsSync(folder)) return;
  process.stderr.write(`fetching ${basename(folder)}\n`);
  // Renamed into place: an interrupted run leaves no half of a package in the cache.
  const partial = `${folder}.partial`;
  rmSync(partial, { recursive: true, force: true });
  mkdirSync(partial, { recursive: true });
  try {
    run(partial, 'apt-get', ...apt, 'download', ...listNames());
    for (const archive of readdirSync(partial))
      run(partial, 'dpkg-deb', '--extract', archive, 'root');
    finish(join(partial, 'root'));
    renameSync(join(partial, 'root'), folder);
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
}

/** @param wanted A series, or the name of a package. */
export function fetchKernel(wanted: string, source: KernelSource, cache: string): Kernel {
  const name = /^linux-image-\d[\w.+-]*$/.test(wanted) ? wanted : findPackage(wanted, source);
  const release = name.slice(PREFIX.length);
  const kernel = { release, folder: join(cache, release) };
  unpack(
    source.apt,
    () => [name],
    kernel.folder,
    (root) => {
      if (!existsSync(join(root, 'boot', `vmlinuz-${kernel.release}`)))
        throw new Error(`${name} contains no kernel: name the package that it depends on`);
      if (existsSync(join(root, 'usr/lib/modules'))) run(root, 'ln', '-s', 'usr/lib', 'lib');
      // No guest has these devices, and depmod would read all their drivers.
      const modules = join(root, 'lib/modules', kernel.release, 'kernel');
      const vendors = readdirSync(join(modules, ETHERNET)).filter((vendor) => vendor !== 'intel');
      for (const folder of [...UNUSED_MODULES, ...vendors.map((vendor) => join(ETHERNET, vendor))])
        rmSync(join(modules, folder), { recursive: true, force: true });
      run(root, 'busybox', 'depmod', '-b', '.', kernel.release);
    },
  );
  return kernel;
}

/** Unpacks programs with all that they depend on. Returns the folder above their `usr` and `etc`. */
export function fetchSystem(
  apt: readonly string[],
  names: readonly string[],
  cache: string,
): string {
  const digest = createHash('sha256').update(names.join(' ')).digest('hex');
  const folder = join(cache, `system-${digest.slice(0, 12)}`);
  const listNeeded = () =>
    run('/', 'apt-get', ...apt, '--simulate', '--no-install-recommends', 'install', ...names)
      .split('\n')
      .flatMap((line) => /^Inst (\S+)/.exec(line)?.[1] ?? []);
  // The scripts of the packages cannot run on this processor. They would write these files.
  unpack(apt, listNeeded, folder, (root) => {
    for (const name of ['passwd', 'group'])
      cpSync(join(root, `usr/share/base-passwd/${name}.master`), join(root, 'etc', name));
    writeFileSync(join(root, 'etc/hosts'), '127.0.0.1 localhost\n::1 localhost\n');
    writeFileSync(join(root, 'etc/resolv.conf'), 'nameserver 127.0.0.1\n');
    run(root, 'ln', '-s', 'mawk', 'usr/bin/awk');
  });
  return folder;
}
