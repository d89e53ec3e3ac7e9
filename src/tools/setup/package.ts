// The package that goes to the hosts: a file that the user names, or a tarball of the running program and its Node.
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { gunzipSync, gzip } from 'node:zlib';
import {
  NATIVE_PARTS,
  nativePart,
  PORTABLE_SHIM,
  packageRoot,
} from '../../base/io/package-root.js';
import { parseJson } from '../../base/json.js';
import {
  decodeTarHeader,
  encodeTar,
  TAR_BLOCK_BYTES,
  type TarFile,
  tarPaddingBytes,
} from '../../base/tar.js';
import { usage } from '../../cli/error.js';
import { ARCHITECTURES, compareReleases, LIBRARIES, type PackageFacts } from './core/checks.js';
import { readNodeMajor } from './core/node-support.js';

export interface Package extends PackageFacts {
  /** The first call compresses the running program, which takes seconds. */
  pack(): Promise<{ readonly bytes: Buffer; readonly sha256: string }>;
}

const PACKAGE_BYTES_MAX = 1 << 30;
const KOFFI_MODULES = ['index', 'src/koffi/index', 'src/koffi/src/static'];
const KOFFI_FILES = ['package.json', ...KOFFI_MODULES.flatMap((at) => [`${at}.js`, `${at}.cjs`])];

/** Returns the named packages, else the running program. The result is empty if no host could run that. */
export function readPackages(paths: readonly string[] = []): Package[] {
  if (paths.length > 0) return paths.map(readPackage);
  // The Node of a distribution or of conda needs libraries that other hosts lack.
  const variables = Object.entries(process.config.variables as Record<string, unknown>);
  const isShared = variables.some(([name, value]) => /^node_shared/.test(name) && value === true);
  if (process.platform !== 'linux' || isShared) return [];
  const files = listOwnFiles();
  const facts = describeTree(files);
  const compress = () => promisify(gzip)(encodeTar(files), { level: 1 });
  return facts === undefined ? [] : [withContent(facts, compress)];
}

function withContent(facts: PackageFacts, read: () => Promise<Buffer>): Package {
  let packed: ReturnType<Package['pack']> | undefined;
  const addSum = (bytes: Buffer) => ({
    bytes,
    sha256: createHash('sha256').update(bytes).digest('hex'),
  });
  return { ...facts, pack: () => (packed ??= read().then(addSum)) };
}

function readPackage(path: string): Package {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (!stat?.isFile()) throw usage(`--package ${path} is no file: check the path`);
  const bytes = stat.size <= PACKAGE_BYTES_MAX ? readFileSync(path) : Buffer.alloc(0);
  const isDeb = bytes.toString('latin1', 0, 8) === '!<arch>\n';
  const facts = isDeb ? describeDeb(basename(path)) : describeTree(unpack(bytes));
  if (facts !== undefined) return withContent(facts, async () => bytes);
  throw usage(
    `--package ${path} is damaged, or no package of Shoal with Node inside: give shoal-VERSION+node-linux-ARCH.tar.gz, or shoal_VERSION_ARCH.deb under that name`,
  );
}

/** Node cannot read the xz inside a .deb. The host's apt checks what the name does not say. */
function describeDeb(name: string): PackageFacts | undefined {
  const [, version, debian] = /^shoal_(\d[\w.-]{0,40})(?:\+plain)?_(\w+)\.deb$/.exec(name) ?? [];
  const architecture = ARCHITECTURES.find((one) => one.debian === debian)?.name;
  return version && architecture ? { format: 'deb', version, architecture, glibc: '' } : undefined;
}

/** A damaged archive has no files. */
function unpack(packed: Buffer): TarFile[] {
  let bytes: Buffer;
  try {
    bytes = gunzipSync(packed, { maxOutputLength: PACKAGE_BYTES_MAX });
  } catch {
    return [];
  }
  const files: TarFile[] = [];
  for (let at = TAR_BLOCK_BYTES; at <= bytes.length; at += TAR_BLOCK_BYTES) {
    const header = decodeTarHeader(bytes.subarray(at - TAR_BLOCK_BYTES, at));
    if (header === undefined) break;
    files.push({ name: header.name, mode: 0, content: bytes.subarray(at, at + header.bytes) });
    at += header.bytes + tarPaddingBytes(header.bytes);
  }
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
  const libraries = [...LIBRARIES.keys()].filter((name) =>
    binaries.some((binary) => binary.includes(`\0${name}\0`)),
  );
  const missingParts = NATIVE_PARTS.filter(
    (name) => read(`build/${architecture}/${name}`).length === 0,
  );
  const nodeMajor = readNodeMajor(node);
  return { format: 'tar', version, architecture, glibc, libraries, missingParts, nodeMajor };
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

/** Lays out a checkout or any installed package as the tarball of `npm run package -- --node` does, without the manual. */
function listOwnFiles(): TarFile[] {
  const root = packageRoot();
  const files: TarFile[] = [];
  const add = (name: string, path = join(root, name)) => {
    const stat = statSync(path, { throwIfNoEntry: false });
    if (!stat?.isFile()) return;
    const mode = stat.mode & 0o100 ? 0o755 : 0o644;
    files.push({ name: `shoal/${name}`, mode, content: readFileSync(path) });
  };
  for (const name of readdirSync(root)) if (/^package\.json$|LICENSE/.test(name)) add(name);
  for (const name of listBundle(join(root, 'dist'))) add(`dist/${name}`);
  for (const name of listModules(join(root, 'dist'), PORTABLE_SHIM)) add(`dist/${name}`);
  for (const name of readdirSync(join(root, 'packaging'), { recursive: true }))
    add(`packaging/${name}`);
  for (const name of NATIVE_PARTS) add(`build/${process.arch}/${name}`, nativePart(name));

  const folders = createRequire(join(root, 'package.json')).resolve.paths('koffi') ?? [];
  const koffi = folders.map((folder) => join(folder, 'koffi')).find(existsSync) ?? root;
  for (const name of KOFFI_FILES) add(`node_modules/koffi/${name}`, join(koffi, name));
  const binary = `linux_${process.arch}/koffi.node`;
  const places = ['build/koffi', `../@koromix/koffi-linux-${process.arch}`];
  const found = places.map((place) => join(koffi, place, binary)).find(existsSync);
  // An npm package has the binaries of some architectures only.
  if (found === undefined) return [];
  add(`node_modules/koffi/build/koffi/${binary}`, found);

  add('bin/check-node.mjs');
  add('bin/node', process.execPath);
  const launcher = readFileSync(join(root, 'bin/shoal'), 'utf8').replace(
    '/usr/bin/env node',
    () => '"$(dirname "$(readlink -f "$0")")/node"',
  );
  return [...files, { name: 'shoal/bin/shoal', mode: 0o755, content: Buffer.from(launcher) }];
}

/** Lists the programs, without their code caches and the chunks that a build of 0.5 has left in a checkout. */
function listBundle(dist: string): string[] {
  return readdirSync(dist).filter((name) => /^(?!chunk-)[\w-]+\.\w+$/.test(name));
}

/** Lists a program that is not bundled, and all that it imports. The result is empty if the program is absent. */
function listModules(dist: string, program: string): Set<string> {
  const names = new Set(existsSync(join(dist, program)) ? [program] : []);
  for (const name of names)
    for (const [, path = ''] of readFileSync(join(dist, name), 'latin1').matchAll(
      / from '(\.[\w./-]+)'/g,
    ))
      names.add(join(dirname(name), path));
  return names;
}
