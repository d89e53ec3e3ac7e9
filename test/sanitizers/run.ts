// Runs a command against sanitized binaries, and collects the reports of all its processes.
import { execFile, execFileSync } from 'node:child_process';
import { linkSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../scripts/setup.mjs';
import { makeTempDir, ownProcesses } from '../support/cleanup/index.ts';
import { buildSanitized, OUTPUT_DIRECTORY, RECORDER, type Sanitizer } from './build.ts';

export interface Exit {
  /** The exit code, or the signal. */
  readonly status: number | string;
  readonly stdout: string;
  readonly stderr: string;
}

export interface SanitizedRun extends Exit {
  /** Names of the sanitized binaries that any process loaded, sorted. */
  readonly loaded: readonly string[];
  /** Everything that the sanitizers printed; empty for a clean run. */
  readonly reports: string;
}

const LOG_BYTES = 8 << 20;
const LOG_HEADER_BYTES = 8;
/** A stack frame in Node and those below it: an N-API call from our code may run V8's garbage collector. */
const NODE_AND_CALLERS = /\((?:node\+|libnode\.).*\n(?: +#.*\n)*/g;
const RUNTIMES = { address: 'libasan.so', thread: 'libtsan.so' };

/** Within `runSanitized`, this program starts Node with the sanitizer's runtime. */
export const SANITIZED_NODE = join(root, 'build/node');

/** Child Nodes get the runtime through the launcher. Other programs, such as `ip`, run without it. */
const PRELUDE = `delete process.env.LD_PRELOAD; process.execPath = ${JSON.stringify(SANITIZED_NODE)};`;

/** Without a private /run/netns, other tests would see this run's namespaces as broken entries. */
const MOUNT = `mount --bind "$0" build && mkdir -p /run/netns && mount -t tmpfs netns /run/netns && exec "$@"`;

/**
 * Runs a command that ends with this process. ASLR is off, because the runtimes of GCC 12 and Clang 14
 * do not support the 32 bits of mmap randomization that some distributions configure.
 */
export function runWithoutAslr(command: readonly string[]): Promise<Exit> {
  ownProcesses();
  const args = ['-R', ...command];
  // A --grep pattern selects tests of this process, not those of a nested suite.
  const { TAP_GREP: _grep, ...env } = process.env;
  return new Promise((resolve) =>
    execFile('setarch', args, { cwd: root, env, maxBuffer: 64 << 20 }, (error, stdout, stderr) =>
      resolve({ status: error?.code ?? error?.signal ?? 0, stdout, stderr }),
    ),
  );
}

function writeNodeLauncher(sanitizer: Sanitizer, directory: string): void {
  const runtime = String(execFileSync('g++', [`-print-file-name=${RUNTIMES[sanitizer]}`])).trim();
  const launcher = `#!/bin/sh
export LD_PRELOAD="\${0%/*}/${RECORDER} ${runtime}"
exec '${process.execPath}' --require="\${0%/*}/prelude.cjs" "$@"
`;
  writeFileSync(join(directory, 'node'), launcher, { mode: 0o755 });
  writeFileSync(join(directory, 'prelude.cjs'), PRELUDE);
}

/**
 * Node is not instrumented, so TSan misses its atomics and reports its libc calls as races. This removes the races
 * in which no stack reaches our code before Node's. A suppression for Node would also hide the addon code that Node calls.
 */
function withoutForeignRaces(reports: string, binaries: readonly string[]): string {
  return reports
    .replace(/^ThreadSanitizer: reported \d+ warnings\n/gm, '')
    .replace(/^={18}\nWARNING: ThreadSanitizer: data race .*?^={18}\n/gms, (report) =>
      binaries.some((name) => report.replace(NODE_AND_CALLERS, '').includes(`${name}+0x`))
        ? report
        : '',
    );
}

function readLog(sanitizer: Sanitizer, path: string): Omit<SanitizedRun, keyof Exit> {
  const log = readFileSync(path);
  const end = LOG_HEADER_BYTES + Number(log.readBigUInt64LE());
  const text = log.toString('utf8', LOG_HEADER_BYTES, end);
  const loadLine = new RegExp(`loaded with ${sanitizer}: (.+)\n`, 'g');
  const loaded = new Set(Array.from(text.matchAll(loadLine), ([, name]) => name!));
  loaded.delete(RECORDER);
  const reports = text.replace(loadLine, '') + (end > LOG_BYTES ? '\nthe log is truncated' : '');
  return { loaded: [...loaded].sort(), reports: withoutForeignRaces(reports, [...loaded]) };
}

/**
 * Runs the command in a mount namespace in which `build` contains only the named binaries, sanitized.
 * No process can therefore load an ordinary build, and the product needs no switch for tests.
 */
export async function runSanitized(
  sanitizer: Sanitizer,
  binaries: readonly string[],
  command: readonly string[],
): Promise<SanitizedRun> {
  const links = [RECORDER, ...binaries].map((name) => ({
    name,
    path: buildSanitized(sanitizer, name),
  }));
  const directory = makeTempDir('run-', OUTPUT_DIRECTORY);
  try {
    for (const { name, path } of links) linkSync(path, join(directory, name));
    writeNodeLauncher(sanitizer, directory);
    const log = join(directory, 'sanitizer.log');
    writeFileSync(log, Buffer.alloc(LOG_BYTES));
    const exit = await runWithoutAslr([
      'unshare',
      '--mount',
      'sh',
      '-c',
      MOUNT,
      directory,
      ...command,
    ]);
    return { ...exit, ...readLog(sanitizer, log) };
  } finally {
    rmSync(directory, { recursive: true });
  }
}
