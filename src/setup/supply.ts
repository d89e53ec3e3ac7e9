// Gets a complete package for each kind of host when the user has named none (ADR 69).

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { errorMessage } from '../base/error.ts';
import { writeFileAtomically } from '../base/io/atomic-file.ts';
import { BUILD_INFO, FULL_VERSION } from '../base/io/build-info.ts';
import { downloadFile } from '../base/io/download.ts';
import { describeError } from '../base/io/http-request.ts';
import { builtProgram, packageRoot } from '../base/io/package-root.ts';
import { readBounded } from '../base/io/read-bounded.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import { decodeText } from '../base/text-encoding.ts';
import { unfinished } from '../cli/error.ts';
import { LocalEngine, lastLine } from '../cli/local-engine.ts';
import { cacheDirOf } from './archive-cache.ts';
import type { PackageNeed } from './core/checks.ts';
import { findChecksum } from './core/checksums.ts';
import {
  PACKAGE_BYTES_MAX,
  type Package,
  packProgram,
  parsePackage,
  unpackTar,
} from './package.ts';

/** The image has g++, Node from nodejs.org, and the C library of Debian 12. */
export const BUILDER_IMAGE = 'docker.io/library/node:26-bookworm';
const BUILDER = 'build-binaries.mjs';
const STEP_MS_MAX = 3_600_000;

type Say = (line: string) => void;

const hashOf = (content: string | Buffer) => createHash('sha256').update(content).digest('hex');

/**
 * Returns the packages for a host. There is none if it needs a .deb that no release supplies.
 *
 * @param own The running program, if the host can run it. It is used only if it has all compiled parts.
 * @param isDryRun A download or a build is only announced, and its package has the expected version.
 * @throws CliError if there is no source, or if a download or a build fails.
 */
export async function supplyPackages(
  need: PackageNeed,
  own: Package | undefined,
  say: Say,
  isDryRun = false,
): Promise<Package[]> {
  const source = await findSource(need, own, say);
  if (Array.isArray(source)) return source;
  say(`${isDryRun ? 'Would get' : 'Getting'} ${need.fileName} from ${source.name}`);
  if (!isDryRun) return [await source.get()];
  const version = need.format === 'deb' ? BUILD_INFO.version : FULL_VERSION;
  return [{ ...need, version, glibc: '', pack: async () => (await source.get()).pack() }];
}

/** Returns the packages that are at hand, or else the download or the build that gives one. */
async function findSource(need: PackageNeed, own: Package | undefined, say: Say) {
  if (own?.missingParts?.length === 0) return [own];
  // install.sh notes where it has found the client.
  const noted = readOrEmpty(join(packageRoot(), 'RELEASE_URL'));
  const address = (process.env['SHOAL_RELEASE_URL'] ?? noted).trim().replace(/\/$/, '');
  if (address !== '') return { name: address, get: () => download(address, need.fileName) };
  return need.format === 'tar' ? findBuild(need.architecture, say) : [];
}

async function download(address: string, name: string): Promise<Package> {
  const fail = (cause: string) =>
    unfinished(
      `no host was changed, because ${cause}: set SHOAL_RELEASE_URL to the download URL of this release, or to an empty string to build the package on this machine`,
    );
  const read = (file: string) =>
    readReleaseFile(address, file).catch((error) => {
      throw fail(`${address}/${file} cannot be read (${describeError(error)})`);
    });
  const sums = decodeText(await read('SHA256SUMS'));
  if ('error' in sums) throw fail(`${address}/SHA256SUMS is ${sums.error}`);
  const listed = findChecksum(sums.text, name);
  if (listed === undefined) throw fail(`${address}/SHA256SUMS does not list ${name}`);
  const bytes = await read(name);
  if (hashOf(bytes) !== listed) throw fail(`the SHA-256 of ${address}/${name} is wrong`);
  const one = await parsePackage(name, bytes);
  if (one === undefined) throw fail(`${address}/${name} is not a Shoal package`);
  return one;
}

async function readReleaseFile(address: string, name: string): Promise<Buffer> {
  if (!/^https?:/i.test(address)) return readFileSync(join(address, name));
  const url = new URL(`${address}/${encodeURIComponent(name)}`);
  return downloadFile(url, { timeoutMs: STEP_MS_MAX, bytesMax: PACKAGE_BYTES_MAX });
}

/** A build packs the running program with the binaries that the builder writes. */
async function findBuild(architecture: string, say: Say) {
  const script = readFileSync(builtProgram(BUILDER), 'utf8');
  // A client with a new Node builds again, so that the hosts get Node's fixes too.
  const key = hashOf(FULL_VERSION + process.version + script);
  const path = join(cacheDirOf(architecture), `${key}.tar`);
  const kept = existsSync(path) && packProgram(await unpackTar(readFileSync(path)).catch(() => []));
  if (kept) return [kept];

  const finding = LocalEngine.find(process.env, new AbortController().signal);
  const engine = await finding.catch((error) => void say(`note: ${errorMessage(error)}`));
  const fail = (cause: string) =>
    unfinished(`no host was changed, because ${cause}, or pass --package or SHOAL_RELEASE_URL`);
  const compiler =
    process.platform === 'linux' && process.arch === architecture ? 'install g++, ' : '';
  if (!engine && !(await buildHere(architecture, 'check')).isOk)
    throw fail(
      `this machine cannot compile for Linux on ${architecture}: ${compiler}start Docker or podman`,
    );
  const place = engine ? `in a container of ${engine.name}` : 'on this machine';
  const get = async () => {
    const ended = await (engine ? buildIn(engine, architecture, script) : buildHere(architecture));
    const one = ended.isOk && packProgram(await unpackTar(ended.archive).catch(() => []));
    if (!one) throw fail(`the build ${place} failed (${lastLine(ended)}): correct that`);
    rmSync(dirname(path), { recursive: true, force: true });
    mkdirSync(dirname(path), { recursive: true });
    writeFileAtomically(path, ended.archive);
    return one;
  };
  return { name: `a build ${place}, which may take some minutes`, get };
}

/** Streams carry script and result, so the engine needs no access to this machine's files. */
async function buildIn(engine: LocalEngine, architecture: string, input: string) {
  let archive: Buffer = Buffer.alloc(0);
  const read = async (output: AsyncIterable<Buffer>) => {
    archive = await readBounded(output, PACKAGE_BYTES_MAX).catch(() => archive);
  };
  // An old image has an old Node, but still serves when the registry is unreachable.
  await engine.run(['pull', BUILDER_IMAGE], { timeoutMs: STEP_MS_MAX });
  const run = ['run', '--rm', '-i', '--log-driver=none', BUILDER_IMAGE];
  const args = [...run, 'node', '--input-type=module', '-', architecture, 'container'];
  const { isOk, stderr } = await engine.run(args, { input, read, timeoutMs: STEP_MS_MAX });
  // docker ends its own errors with a hint at its help.
  return { isOk, archive, stderr: stderr.replace(/^(?:See|Run) 'docker run --help.*/m, '') };
}

function buildHere(...args: string[]) {
  const limits = {
    encoding: 'buffer',
    maxBuffer: PACKAGE_BYTES_MAX,
    timeout: STEP_MS_MAX,
  } as const;
  return promisify(execFile)(process.execPath, [builtProgram(BUILDER), ...args], limits).then(
    ({ stdout }) => ({ isOk: true, archive: stdout, stderr: '' }),
    ({ stderr }) => ({ isOk: false, archive: Buffer.alloc(0), stderr: String(stderr) }),
  );
}
