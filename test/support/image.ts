/** Builds container images from this machine's programs, because tests pull nothing from a registry. */
import { spawnSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { makeTempDir } from './cleanup/index.ts';
import { findProgram } from './prerequisites.ts';
import { run } from './run.ts';

/** Contains only busybox, and sleeps by default. */
export const TEST_IMAGE = 'shoal-test/busybox:1';

export interface Rootfs {
  /** Whether to include busybox with its applets, and the users root and nobody. Default: true. */
  readonly hasBusybox?: boolean;
  /** Names in `PATH`, or absolute paths. Each is copied to /usr/bin, with its shared libraries. */
  readonly programs?: readonly string[];
  readonly directories?: readonly string[];
  readonly files?: Readonly<Record<string, string>>;
  /** The target of each symbolic link. */
  readonly links?: Readonly<Record<string, string>>;
}

export interface Image extends Rootfs {
  /** Dockerfile instructions, such as `WORKDIR /data`. */
  readonly changes?: readonly string[];
}

const built = new Map<string, string>();

/** Returns the path of a tar file that exists until this process ends. */
export function buildRootfs(rootfs: Rootfs = {}): string {
  const key = JSON.stringify(rootfs);
  const known = built.get(key);
  if (known !== undefined) return known;
  const { hasBusybox = true, programs = [], directories = [], files = {}, links = {} } = rootfs;
  const root = join(makeTempDir('shoal-image-'), 'rootfs');
  if (hasBusybox) addBusybox(root);
  for (const program of programs) addProgram(root, program, 'usr/bin');
  // A program without libraries may still name the dynamic loader as its interpreter, which ldd omits.
  if (programs.length > 0) addLibraries(root, '/bin/true');
  for (const path of directories) mkdirSync(join(root, path), { recursive: true });
  for (const [path, text] of Object.entries(files)) writeFileSync(preparePath(root, path), text);
  for (const [path, target] of Object.entries(links)) symlinkSync(target, preparePath(root, path));
  const tar = `${root}.tar`;
  run('tar', '-C', root, '-cf', tar, '.');
  rmSync(root, { recursive: true });
  built.set(key, tar);
  return tar;
}

/** Imports an image into each engine, Docker or podman. */
export function importImage(
  sockets: readonly string[],
  name: string,
  { changes = [], ...rootfs }: Image = {},
): void {
  const path = rootfs.programs ? ['ENV PATH=/usr/sbin:/usr/bin:/sbin:/bin'] : [];
  const flags = [...path, ...changes].flatMap((change) => ['-c', change]);
  for (const socket of sockets)
    run('docker', '-H', `unix://${socket}`, 'import', ...flags, buildRootfs(rootfs), name);
}

export function importTestImage(sockets: readonly string[]): void {
  importImage(sockets, TEST_IMAGE, { changes: ['CMD ["sleep","1000000"]'] });
}

function preparePath(root: string, path: string): string {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  return join(root, path);
}

function addProgram(root: string, program: string, directory: string): void {
  const source = isAbsolute(program) ? program : findProgram(program);
  if (source === undefined || !existsSync(source))
    throw new Error(`cannot build an image: ${program} is not installed`);
  cpSync(realpathSync(source), preparePath(root, join(directory, basename(program))));
  addLibraries(root, source);
}

function addLibraries(root: string, program: string): void {
  const { stdout } = spawnSync('ldd', [program], { encoding: 'utf8' });
  for (const [, path = ''] of stdout.matchAll(/(\/\S+) \(0x/g))
    cpSync(realpathSync(path), preparePath(root, path));
}

function addBusybox(root: string): void {
  addProgram(root, 'busybox', 'bin');
  for (const applet of run('busybox', '--list').trim().split('\n'))
    if (applet !== 'busybox') symlinkSync('busybox', join(root, 'bin', applet));
  for (const path of ['etc', 'tmp', 'proc', 'sys', 'dev', 'root'])
    mkdirSync(join(root, path), { recursive: true });
  writeFileSync(
    join(root, 'etc/passwd'),
    'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n',
  );
  writeFileSync(join(root, 'etc/group'), 'root:x:0:\nnobody:x:65534:\n');
}
