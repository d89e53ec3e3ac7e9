// Gets a complete package for each kind of host when the user has named none (ADR 69).
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { errorMessage } from '../../base/error.js';
import { writeFileAtomically } from '../../base/io/atomic-file.js';
import { FULL_VERSION } from '../../base/io/build-info.js';
import { builtProgram, packageRoot } from '../../base/io/package-root.js';
import { readBounded } from '../../base/io/read-bounded.js';
import { readOrEmpty } from '../../base/io/read-or-empty.js';
import { timeoutSignal } from '../../base/io/timeout-signal.js';
import { unfinished } from '../../cli/error.js';
import { LocalEngine, lastLine } from '../../cli/local-engine.js';
import type { PackageNeed } from './core/checks.js';
import {
  PACKAGE_BYTES_MAX,
  type Package,
  packProgram,
  parsePackage,
  unpackTar,
} from './package.js';

/** The image has g++, Node from nodejs.org, and the C library of Debian 12. */
export const BUILDER_IMAGE = 'docker.io/library/node:24-bookworm';
const BUILDER = 'build-binaries.mjs';
const STEP_MS_MAX = 3_600_000;

type Say = (line: string) => void;

const isComplete = (one: Package) => one.missingParts?.length === 0;
const hashOf = (content: string | Buffer) => createHash('sha256').update(content).digest('hex');

/**
 * Returns the packages for a host. There is none if it needs a .deb that no release supplies.
 *
 * @param own The running program, if the host can run it.
 * @throws CliError if a download or a build fails.
 */
export async function supplyPackages(need: PackageNeed, own: Package | undefined, say: Say) {
  if (own && isComplete(own)) return [own];
  // install.sh notes where it has found the client.
  const noted = readOrEmpty(join(packageRoot(), 'RELEASE_URL'));
  const address = (process.env['SHOAL_RELEASE_URL'] ?? noted).trim().replace(/\/$/, '');
  if (address !== '') return [await download(address, need.fileName, say)];
  return need.format === 'tar' ? [await build(need.architecture, own, say)] : [];
}

async function download(address: string, name: string, say: Say): Promise<Package> {
  say(`Getting ${name} from ${address}`);
  const fail = (cause: string) =>
    unfinished(
      `no host was changed, because ${cause}: set SHOAL_RELEASE_URL to the address of this release, or to nothing for a build on this machine`,
    );
  const read = (file: string) =>
    readReleaseFile(address, file).catch((error) => {
      throw fail(`${address}/${file} cannot be read (${errorMessage(error.cause ?? error)})`);
    });
  const sums = (await read('SHA256SUMS')).toString().split('\n');
  const listed = sums.find((line) => line.slice(66).trim() === name)?.slice(0, 64);
  if (listed === undefined) throw fail(`${address}/SHA256SUMS does not list ${name}`);
  const bytes = await read(name);
  if (hashOf(bytes) !== listed) throw fail(`the SHA-256 of ${address}/${name} is wrong`);
  const one = parsePackage(name, bytes);
  if (one === undefined) throw fail(`${address}/${name} is no package of Shoal`);
  return one;
}

async function readReleaseFile(address: string, name: string): Promise<Buffer> {
  if (!/^https?:/i.test(address)) return readFileSync(join(address, name));
  const url = `${address}/${encodeURIComponent(name)}`;
  const { ok, status, body } = await fetch(url, { signal: timeoutSignal(STEP_MS_MAX) });
  if (!ok || body === null) throw new Error(`status ${status}`);
  return readBounded(body, PACKAGE_BYTES_MAX);
}

/** Packs the running program with the binaries that the builder writes. Without an engine they may be incomplete. */
async function build(architecture: string, own: Package | undefined, say: Say): Promise<Package> {
  const script = readFileSync(builtProgram(BUILDER), 'utf8');
  const cache = process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache');
  const path = join(cache, 'shoal', architecture, `${hashOf(FULL_VERSION + script)}.tar`);
  const kept = existsSync(path) && packProgram(unpackTar(readFileSync(path)));
  if (kept) return kept;

  const finding = LocalEngine.find(process.env, new AbortController().signal);
  const engine = await finding.catch((error) => void say(`note: ${errorMessage(error)}`));
  if (!engine && own) return own;
  const place = engine ? `in a container of ${engine.name}` : 'on this machine';
  say(`Building the package for ${architecture} ${place}, which may take some minutes`);
  const ended = await (engine ? buildIn(engine, architecture, script) : buildHere(architecture));
  const one = ended.isOk && packProgram(unpackTar(ended.archive));
  if (!one)
    throw unfinished(
      `no host was changed, because the build ${place} failed (${lastLine(ended)}): correct that, or give --package or SHOAL_RELEASE_URL`,
    );
  if (!isComplete(one)) return one;
  rmSync(dirname(path), { recursive: true, force: true });
  mkdirSync(dirname(path), { recursive: true });
  writeFileAtomically(path, ended.archive);
  return one;
}

/** Streams carry script and result, so the engine needs no access to this machine's files. */
async function buildIn(engine: LocalEngine, architecture: string, input: string) {
  let archive: Buffer = Buffer.alloc(0);
  const read = async (output: AsyncIterable<Buffer>) => {
    archive = await readBounded(output, PACKAGE_BYTES_MAX).catch(() => archive);
  };
  const run = ['run', '--rm', '-i', '--log-driver=none', BUILDER_IMAGE];
  const args = [...run, 'node', '--input-type=module', '-', architecture, 'container'];
  const { isOk, stderr } = await engine.run(args, { input, read, timeoutMs: STEP_MS_MAX });
  // docker ends its own errors with a hint at its help.
  return { isOk, archive, stderr: stderr.replace(/^(?:See|Run) 'docker run --help.*/m, '') };
}

function buildHere(architecture: string) {
  const limits = {
    encoding: 'buffer',
    maxBuffer: PACKAGE_BYTES_MAX,
    timeout: STEP_MS_MAX,
  } as const;
  return promisify(execFile)(process.execPath, [builtProgram(BUILDER), architecture], limits).then(
    ({ stdout }) => ({ isOk: true, archive: stdout, stderr: '' }),
    ({ stderr }) => ({ isOk: false, archive: Buffer.alloc(0), stderr: String(stderr) }),
  );
}
