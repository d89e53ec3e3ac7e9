// The package that goes to the hosts: a file, or a tarball of the running program with the binaries of one architecture.

import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { NATIVE_PARTS, nativePart, packageRoot } from '../base/io/package-root.ts';
import { readTar, type TarFile } from '../base/io/tar.ts';
import { parseJson } from '../base/json.ts';
import { usage } from '../cli/error.ts';
import { readNodeMajor, readNodeVersion } from '../model/node-support.ts';
import { type Archive, compressCached, withChecksum } from './archive-cache.ts';
import { ARCHITECTURES, compareReleases, LIBRARIES, type PackageFacts } from './core/checks.ts';

export interface Package extends PackageFacts {
  /** Compresses the running program, which takes seconds unless an earlier command has done it. */
  pack(): Promise<Archive>;
}

export const PACKAGE_BYTES_MAX = 1 << 30;
const KOFFI_MODULES = ['index', 'src/koffi/index', 'src/koffi/src/static'];
const KOFFI_FILES = ['package.json', ...KOFFI_MODULES.flatMap((at) => [`${at}.js`, `${at}.cjs`])];

/** Returns the running program with its own Node, unless no host could run that. */
export function packOwnProgram(): Package | undefined {
  // The Node of a distribution or of conda needs libraries that other hosts lack, and that of Alpine another loader.
  const variables = Object.entries(process.config.variables as Record<string, unknown>);
  const isShared = variables.some(([name, value]) => /^node_shared/.test(name) && value === true);
  if (process.platform !== 'linux' || isShared) return undefined;
  const binaries = listOwnBinaries();
  const start = asBuffer(binaries[0]).toString('latin1', 0, 4096);
  return /\/lib(?:64)?\/ld-linux-/.test(start) ? packProgram(binaries) : undefined;
}

/** Returns the running program with these binaries, unless they lack Node. */
export function packProgram(binaries: readonly TarFile[]): Package | undefined {
  const files = [...listProgramFiles(), ...binaries];
  const facts = describeTree(files);
  return facts && withContent(facts, () => compressCached(files, facts.architecture));
}

function withContent(facts: PackageFacts, read: () => Promise<Archive>): Package {
  let packed: ReturnType<Package['pack']> | undefined;
  return { ...facts, pack: () => (packed ??= read()) };
}

export async function readPackage(path: string): Promise<Package> {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (!stat?.isFile()) throw usage(`--package ${path} is not a file: check the path`);
  const bytes = stat.size <= PACKAGE_BYTES_MAX ? readFileSync(path) : Buffer.alloc(0);
  const one = await parsePackage(basename(path), bytes);
  if (one !== undefined) return one;
  throw usage(
    `--package ${path} is damaged, or is not a Shoal package that includes Node: use shoal-VERSION+node-linux-ARCH.tar.gz, or shoal_VERSION_ARCH.deb under that name`,
  );
}

export async function parsePackage(name: string, bytes: Buffer): Promise<Package | undefined> {
  const isDeb = bytes.toString('latin1', 0, 8) === '!<arch>\n';
  const unpack = async () => unpackTar(gunzipSync(bytes, { maxOutputLength: PACKAGE_BYTES_MAX }));
  const facts = isDeb ? describeDeb(name) : describeTree(await unpack().catch(() => []));
  return facts && withContent(facts, async () => withChecksum(bytes));
}

/** Node cannot read the xz inside a .deb. The host's apt checks what the name does not say. */
function describeDeb(name: string): PackageFacts | undefined {
  const [, version, debian] = /^shoal_(\d[\w.-]{0,40})(?:\+plain)?_(\w+)\.deb$/.exec(name) ?? [];
  const architecture = ARCHITECTURES.find((one) => one.debian === debian)?.name;
  return version && architecture ? { format: 'deb', version, architecture, glibc: '' } : undefined;
}

/** Each file becomes executable, as the binaries of a package are. */
export async function unpackTar(bytes: Buffer): Promise<TarFile[]> {
  const files: TarFile[] = [];
  for await (const { header, chunks } of readTar([bytes]))
    if (header.type === 'file')
      files.push({ name: header.name, mode: 0o755, content: await buffer(chunks) });
  return files;
}

function describeTree(files: readonly TarFile[]): PackageFacts | undefined {
  const read = (path: string) => asBuffer(files.find(({ name }) => name === `shoal/${path}`));
  const field = (path: string, key: string) =>
    (parseJson(read(path).toString()) as Record<string, unknown> | undefined)?.[key];
  const parts = [field('package.json', 'version'), field('dist/build-info.json', 'commit')];
  const version = parts.filter(Boolean).join('+');
  const node = read('bin/node');
  const architecture = ARCHITECTURES.find(
    ({ elfMachine }) => node.length >= 20 && node.readUInt16LE(18) === elfMachine,
  )?.name;
  if (architecture === undefined || !/^\d[\w.+-]{0,60}$/.test(version)) return undefined;
  const binaries = files.filter(({ name }) => /[/.]node$/.test(name)).map(asBuffer);
  const glibc = binaries.flatMap(listGlibcVersions).sort(compareReleases).at(-1) ?? '';
  const libraries = LIBRARIES.keys()
    .filter((name) => binaries.some((binary) => binary.includes(`\0${name}\0`)))
    .toArray();
  const missingParts = NATIVE_PARTS.filter(
    (name) => read(`build/${architecture}/${name}`).length === 0,
  );
  const runtime = { nodeMajor: readNodeMajor(node), nodeVersion: readNodeVersion(node) };
  return { format: 'tar', version, architecture, glibc, libraries, missingParts, ...runtime };
}

const asBuffer = (file: TarFile | undefined) =>
  file === undefined
    ? Buffer.alloc(0)
    : Buffer.from(file.content.buffer, file.content.byteOffset, file.content.length);

/** The string table of an ELF file names the symbol versions that it needs. */
function listGlibcVersions(binary: Buffer): string[] {
  const versions: string[] = [];
  for (let at = binary.indexOf('GLIBC_2.'); at >= 0; at = binary.indexOf('GLIBC_2.', at + 1))
    versions.push(...(/2\.\d+/.exec(binary.toString('latin1', at, at + 12)) ?? []));
  return versions;
}

/** Returns the file of the package, or nothing if it is absent. */
function readOwnFile(name: string, path = join(packageRoot(), name)): TarFile[] {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (!stat?.isFile()) return [];
  const mode = stat.mode & 0o100 ? 0o755 : 0o644;
  return [{ name: `shoal/${name}`, mode, content: readFileSync(path) }];
}

function findKoffi(): string {
  const folders = createRequire(join(packageRoot(), 'package.json')).resolve.paths('koffi') ?? [];
  return folders.map((folder) => join(folder, 'koffi')).find(existsSync) ?? packageRoot();
}

/** Lays out a checkout or any installed package as the tarball of a release does, without the manual and the binaries. */
function listProgramFiles(): TarFile[] {
  const [root, koffi] = [packageRoot(), findKoffi()];
  const names = [
    ...readdirSync(root).filter((name) => /^package\.json$|LICENSES?$/.test(name)),
    ...listBundle(join(root, 'dist')).map((name) => `dist/${name}`),
    ...readdirSync(join(root, 'packaging'), { recursive: true }).map((name) => `packaging/${name}`),
    'bin/check-node.mjs',
  ];
  const launcher = readFileSync(join(root, 'bin/shoal'), 'utf8').replace(
    '/usr/bin/env node',
    () => '"$(dirname "$(readlink -f "$0")")/node"',
  );
  return [
    ...names.flatMap((name) => readOwnFile(name)),
    ...KOFFI_FILES.flatMap((name) => readOwnFile(`node_modules/koffi/${name}`, join(koffi, name))),
    { name: 'shoal/bin/shoal', mode: 0o755, content: Buffer.from(launcher) },
  ];
}

/** Node comes first. */
function listOwnBinaries(): TarFile[] {
  const binary = `linux_${process.arch}/koffi.node`;
  const places = ['build/koffi', `../@koromix/koffi-linux-${process.arch}`];
  const found = places.map((place) => join(findKoffi(), place, binary)).find(existsSync);
  // An npm package has the binaries of some architectures only.
  if (found === undefined) return [];
  return [
    readOwnFile('bin/node', process.execPath),
    readOwnFile('LICENSE.node'),
    readOwnFile(`node_modules/koffi/build/koffi/${binary}`, found),
    ...NATIVE_PARTS.map((name) => readOwnFile(`build/${process.arch}/${name}`, nativePart(name))),
  ].flat();
}

/** Lists the programs, without their code caches. */
function listBundle(dist: string): string[] {
  return readdirSync(dist).filter((name) => /^[\w-]+\.\w+$/.test(name));
}
