// Runs a bundled program with V8's code cache, which lies beside the bundle (ADR 25).

import type { Stats } from 'node:fs';
import { createRequire } from 'node:module';
import type { Script } from 'node:vm';
import { attempt } from '../attempt.ts';
import { FLUSH_CACHE_EVENT, isMemoryTight, STARTED_EVENT, setV8Flags } from './memory-settings.ts';
import { readWithStats } from './read-with-stats.ts';

// `import` would evaluate every lazy export of these modules, and so load a dozen others.
const load = createRequire(import.meta.url);
const fs: typeof import('node:fs') = load('node:fs');
const { isAscii }: typeof import('node:buffer') = load('node:buffer');
const { fileURLToPath }: typeof import('node:url') = load('node:url');
const vm: typeof import('node:vm') = load('node:vm');
const { crc32 }: typeof import('node:zlib') = load('node:zlib');
const { dirname }: typeof import('node:path') = load('node:path');

/** V8 compiles a function at its first call, so each of the first runs adds the functions that it has called. */
const RUNS_MAX = 16;
/** A process that lasts writes once. Later runs wait longer, until V8 may have dropped the code of the start. */
const WRITE_AFTER_MS = { first: 5000, more: 1000 };
/** A cache is complete once a node, or a command that lasts, has made it grow by less than this factor. */
const GROWTH_MIN = 1.05;
/** A cache is a checksum of 4 bytes, the number of runs that have added to it, and V8's data. */
const HEADER_BYTES = 5;

/**
 * The kind of program decides when its cache is complete:
 *
 * - `command`: the subcommands share a cache, so a short run that adds nothing says nothing about the next one.
 * - `node`: a process or thread of a node runs nearly the same code in every start, however short its life is.
 * - `agent`: as `node`, but half of that code runs only when it joins, which may be at any time or never (`finishStart`).
 */
type Kind = 'command' | 'node' | 'agent';

/** Runs `NAME.cjs` for its launcher `NAME.js`. A cache that is missing, stale, damaged or foreign only costs time. */
export function runBundle(
  launcherUrl: string,
  require = createRequire(launcherUrl),
  kind: Kind = 'command',
): void {
  const script = compile(fileURLToPath(launcherUrl).replace(/\.js$/, ''), kind);
  script.runInThisContext()(require, launcherUrl);
}

/** Runs a process or thread of a node, which loads Node's modules under V8's default flags. */
export function runTunedBundle(launcherUrl: string, kind: Kind): void {
  const modules = new Map<string, unknown>();
  const require = (name: string) => {
    if (modules.has(name)) return modules.get(name);
    setV8Flags('default');
    try {
      return modules.set(name, load(name)).get(name);
    } finally {
      setV8Flags('tuned');
    }
  };
  setV8Flags('tuned');
  runBundle(launcherUrl, Object.assign(require, load), kind);
}

/** Returns before the program runs, so that the first collection frees the bytes of both files. */
function compile(stem: string, kind: Kind): Script {
  const { bytes, stats } = readWithStats(`${stem}.cjs`);
  const word = /^[a-z_-]{1,20}$/.exec(process.argv[2] ?? '')?.[0] ?? '';
  // V8 refuses a cache of another version, or one that was made with other flags.
  const variant = [word, Number.parseInt(process.versions.node, 10), process.execArgv.length];
  const cache = new CacheFile(`${stem}.${variant.join('-')}.cache`, stats);
  const found = cache.read();
  // Node keeps a long Latin-1 string outside the heap, where no collection copies it.
  const source = bytes.toString(isAscii(bytes) ? 'latin1' : 'utf8');
  const script = new vm.Script(source, { filename: `${stem}.cjs`, cachedData: found?.data });
  const runs = script.cachedDataRejected ? undefined : found?.runs;
  // Writing holds several copies of the cache.
  if ((runs ?? 0) < RUNS_MAX && cache.isOwner(process.geteuid?.()) && !isMemoryTight())
    planWrites(cache, script, kind, runs);
  return script;
}

/** @param runs The count in the cache; `undefined` if there is no usable cache. */
function planWrites(cache: CacheFile, script: Script, kind: Kind, runs: number | undefined): void {
  const plan = (count: number) => {
    const cancel = () => {
      clearTimeout(timer);
      process.off('exit', write);
    };
    const write = (exitCode?: number) => {
      cancel();
      // A process that fails at once writes nothing, so a mistyped command leaves no file.
      if (!exitCode) cache.write(script, count, kind !== 'command' || exitCode === undefined);
    };
    const timer = setTimeout(write, WRITE_AFTER_MS.first + (runs ?? 0) * WRITE_AFTER_MS.more);
    timer.unref();
    process.on('exit', write);
    process.once(FLUSH_CACHE_EVENT, () => {
      clearTimeout(timer);
      // Part of the start has yet to run, so only the write at the exit counts.
      if (runs === undefined) cache.write(script, 0, false);
    });
    return cancel;
  };
  const count = (runs ?? 0) + 1;
  if (kind !== 'agent') return void plan(count);
  // Before its join, an agent only creates a missing cache, and its run does not count.
  const cancel = runs === undefined ? plan(0) : undefined;
  process.once(STARTED_EVENT, () => {
    cancel?.();
    plan(count);
  });
}

class CacheFile {
  readonly #path: string;
  readonly #bundleUid: number;
  /** V8 checks only the length of the source, and not its data. So the checksum also covers which files ran. */
  readonly #origin: string;

  constructor(path: string, bundle: Stats) {
    const node = fs.statSync(process.execPath, { throwIfNoEntry: false });
    const files = [bundle, node].map((file) => [file?.ino, file?.size, file?.ctimeMs]);
    this.#path = path;
    this.#bundleUid = bundle.uid;
    this.#origin = `${process.version} ${files}`;
  }

  /** Returns whether the user could change the program itself. */
  isOwner(uid: number | undefined): boolean {
    return uid === 0 || uid === this.#bundleUid;
  }

  read(): { runs: number; data: Buffer } | undefined {
    try {
      const { bytes, stats } = readWithStats(this.#path);
      const isTrusted = this.isOwner(stats.uid) && (stats.mode & 0o022) === 0;
      if (!isTrusted || bytes.readUInt32LE() !== this.#sum(bytes)) return undefined;
      return { runs: bytes.readUInt8(4), data: bytes.subarray(HEADER_BYTES) };
    } catch {
      return undefined;
    }
  }

  /** @param runs Includes this one. @param isTypical Other runs call much the same functions. */
  write(script: Script, runs: number, isTypical: boolean): void {
    const partial = `${this.#path}.${process.pid}`;
    try {
      fs.accessSync(dirname(partial), fs.constants.W_OK);
      const own = script.createCachedData();
      // Another process may have added more meanwhile.
      const other = script.cachedDataRejected ? undefined : this.read();
      const data = other !== undefined && other.data.length > own.length ? other.data : own;
      const isComplete =
        isTypical && runs > 1 && own.length < GROWTH_MIN * (other?.data.length ?? 0);
      const count = isComplete ? RUNS_MAX : Math.max(runs, other?.runs ?? 0);
      const bytes = Buffer.concat([Buffer.of(0, 0, 0, 0, count), data]);
      bytes.writeUInt32LE(this.#sum(bytes));
      fs.writeFileSync(partial, bytes, { flag: 'wx', mode: 0o644 });
      fs.renameSync(partial, this.#path);
    } catch {
      attempt(() => fs.unlinkSync(partial));
    }
  }

  #sum(bytes: Buffer): number {
    return crc32(bytes.subarray(4), crc32(this.#origin));
  }
}
