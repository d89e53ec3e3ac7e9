// Bundles `dist/main.js` and the programs that it loads, directly from the TypeScript sources (ADR 25).
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { freemem } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { NODE_MIN } from '../../bin/check-node.mjs';
import { readJson } from '../package/files.mjs';
import { filesUnder, isFresh, report, root, stampOf } from './steps.mjs';

const DIST = join(root, 'dist');
const STAMP_FILE = join(DIST, '.bundle-stamp');
const MANIFEST_FILE = join(DIST, '.bundle-manifest');

const COMMANDS = ['run-cli.js', 'run-common.js', 'run-lab.js'];
const THREADS = ['data-process/dataplane-worker.js', 'gossip/io/swim-worker.js'];
/** Each of these is a launcher `NAME.js`, and a CommonJS file `NAME.cjs` that it runs with V8's code cache. */
const CACHED_PROGRAMS = ['run-agent.js', ...COMMANDS, 'data-process/shoal-proxy.js'];
/** Each of these is one small ES module. */
const PLAIN_PROGRAMS = [
  'main.js',
  'agent/tasks/remount.js',
  'features/backup/copy/volume-copier.js',
  'features/backup/copy/writer-pauser.js',
  'features/backup/restic/mount-restrictor.js',
  'faults/io/disk-server.js',
  'faults/io/fault-injector.js',
  'gameday/scenario-runner.js',
  'cli/hello/shoal-hello.js',
];

/** The sources of `shoal/lab`. */
export const LAB_API = 'src/lab/api';

const NOISE_SHIM = join(root, 'scripts/noise-without-wasm.mjs');
/** esbuild names each module's function by its path, for which V8 makes a hidden class. With one name they share it. */
const MODULE_WRAPPER = /(\b__(?:esm|commonJS)\(\{)"[^"\n]+"\(/g;

/** @typedef {import('esbuild').BuildOptions} BuildOptions */

/**
 * `main.ts` imports the agent and the commands, which stay in their own bundles.
 *
 * @type {import('esbuild').Plugin}
 */
const SEPARATE_PROGRAMS = {
  name: 'separate-programs',
  setup: (build) =>
    build.onResolve({ filter: /^\.\/run-(agent|cli|common|lab)\.ts$/ }, ({ path }) => ({
      path: path.replace(/ts$/, 'js'),
      external: true,
    })),
};

/** @type {BuildOptions} */
const FOR_NODE = {
  // V8 keeps each source in memory, and with two bytes a character if one comment has a character beyond Latin-1.
  // Names stay, for stack traces.
  minifyWhitespace: true,
  lineLimit: 1000,
  platform: 'node',
  // The ES module of a package, if it has one: a dynamic import of a CommonJS module has no named exports.
  mainFields: ['module', 'main'],
  format: 'esm',
  target: `node${NODE_MIN[0]}`,
  // koffi finds its binary relative to its own file.
  external: ['koffi'],
  plugins: [SEPARATE_PROGRAMS],
  alias: { '@chainsafe/as-chacha20poly1305': NOISE_SHIM, '@chainsafe/as-sha256': NOISE_SHIM },
  logOverride: { 'ignored-bare-import': 'error' },
};

/** @type {BuildOptions} */
const AS_FUNCTION = {
  ...FOR_NODE,
  format: 'cjs',
  outExtension: { '.js': '.cjs' },
  // A script from the code cache cannot call `import()`.
  supported: { 'dynamic-import': false },
  define: { 'import.meta.url': 'importMetaUrl' },
  // An entry point that exports types assigns to `module.exports`.
  banner: { js: "(function (require, importMetaUrl) { 'use strict'; const module = {};" },
  footer: { js: '})' },
};

/** @param {BuildOptions} options */
function build(options) {
  const { env } = process;
  // esbuild starts its Go process in the first call. With the default settings, it spends much of its time collecting garbage.
  process.env = { GOGC: '400', GOMEMLIMIT: String(Math.floor(freemem() / 2)), ...env };
  try {
    /** @type {typeof import('esbuild')} */
    const esbuild = createRequire(import.meta.url)('esbuild');
    return esbuild.build({
      absWorkingDir: root,
      outdir: DIST,
      bundle: true,
      logLevel: 'error',
      ...options,
      write: false,
      metafile: true,
    });
  } finally {
    process.env = env;
  }
}

/** @param {string} program */
const entryOf = (program) => ({
  in: join('src', program.replace(/\.js$/, '.ts')),
  out: basename(program, '.js'),
});

/** @param {string} program */
function launcherOf(program) {
  const kind = program === 'run-agent.js' ? 'agent' : 'node';
  const call = COMMANDS.includes(program)
    ? 'runBundle(import.meta.url)'
    : `runTunedBundle(import.meta.url, '${kind}')`;
  const contents = `import * as cache from './src/base/io/code-cache.ts'; cache.${call};`;
  return { contents, resolveDir: root };
}

/**
 * Builds the launcher of a thread, for `startThread`.
 *
 * @param {string} program
 * @returns {BuildOptions}
 */
const commonJsLauncherOf = (program) => ({
  ...AS_FUNCTION,
  entryNames: `${basename(program, '.js')}-launcher`,
  stdin: launcherOf(program),
  banner: {
    js: `'use strict'; const importMetaUrl = require('node:url').pathToFileURL(__dirname + '/${basename(program)}').href;`,
  },
  footer: {},
});

/**
 * Each program is bundled alone, so that it has only the modules that it uses (`sideEffects` in package.json).
 *
 * @type {BuildOptions[]}
 */
const BUILDS = [
  { ...AS_FUNCTION, entryPoints: [...CACHED_PROGRAMS, ...THREADS].map(entryOf) },
  ...CACHED_PROGRAMS.map((program) => ({
    ...FOR_NODE,
    entryNames: basename(program, '.js'),
    stdin: launcherOf(program),
  })),
  ...THREADS.map(commonJsLauncherOf),
  {
    ...FOR_NODE,
    entryPoints: [...PLAIN_PROGRAMS.map(entryOf), { in: `${LAB_API}/index.ts`, out: 'lab/index' }],
  },
  {
    ...FOR_NODE,
    entryPoints: [{ in: 'src/migrate/frozen/store-0.9.cjs', out: 'frozen-store' }],
    format: 'cjs',
    outExtension: { '.js': '.cjs' },
  },
  // Reports and the status page embed these two files.
  {
    entryPoints: ['page.tsx', 'page.css'].map((name) => join('src/health/page/browser', name)),
    minify: true,
    target: 'es2022',
  },
];

export const hashProgramSources = () =>
  stampOf([
    ...filesUnder(join(root, 'src'), /\.(tsx?|css|cjs)$/),
    NOISE_SHIM,
    ...['scripts/setup/bundle.mjs', 'tsconfig.json', 'package-lock.json'].map((name) =>
      join(root, name),
    ),
  ]);

/** @param {string} stamp The result of `hashProgramSources`. */
export async function bundle(stamp) {
  if (isFresh(STAMP_FILE, stamp) && existsSync(join(DIST, 'main.js'))) return;
  report('bundling the program');
  const results = [];
  for (const options of BUILDS) results.push(await build(options));
  // Renamed into place: a command that starts meanwhile reads a whole file.
  for (const { path, text } of results.flatMap(({ outputFiles }) => outputFiles)) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}.partial`, text.replace(MODULE_WRAPPER, '$1_('));
    renameSync(`${path}.partial`, path);
  }
  const inputs = new Set(results.flatMap(({ metafile }) => Object.keys(metafile.inputs)));
  const outputs = results.flatMap(({ metafile }) => Object.keys(metafile.outputs));
  writeFileSync(MANIFEST_FILE, JSON.stringify({ inputs: [...inputs], outputs }));
  writeFileSync(STAMP_FILE, stamp);
}

/**
 * Lists the bundle's files relative to the checkout. `dist` also holds caches, and files of earlier builds.
 *
 * @returns {{ inputs: string[], outputs: string[] }}
 */
export function readBundleManifest() {
  if (existsSync(MANIFEST_FILE)) return readJson(MANIFEST_FILE);
  throw new Error("the program is not bundled: fix the error that 'npm run build' reports");
}
