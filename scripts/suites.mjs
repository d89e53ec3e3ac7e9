// Decides which command runs a test file, and which tests may be skipped in CI.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { fillBudget } from './schedule.mjs';
import { root } from './setup.mjs';
import { readCosts, SAMPLE_SUFFIX } from './test-costs.mjs';

/** `npm test` may take seven minutes, including its start and the error of the estimate. */
const USUAL_BUDGET_SECONDS = 380;
/** A file that takes longer than this is not cheap, even if the budget has room for it. */
const CHEAP_WALL_SECONDS_MAX = 45;
/** For files without a row in `test/costs.tsv`. These put a new file into `npm test`, unless it is a lab. */
const DEFAULT_COSTS = {
  pure: { wallSeconds: 1, cpuSeconds: 1 },
  io: { wallSeconds: 3, cpuSeconds: 1 },
  simulation: { wallSeconds: 2, cpuSeconds: 2 },
  lab: { wallSeconds: 60, cpuSeconds: 25 },
};
/** The unit tests of the pure cores detect the most mutants per second, so `npm test` lets them cost more than others. */
const CORE_TESTS = {
  pattern: /^test\/(control\/(raft\/core|store|orchestrate)|gossip\/core|api\/core)\//,
  value: 4,
};
/** These limit the time of each request, which other labs would break. */
const EXCLUSIVE_LABS = ['test/e2e/chaos-life.test.ts'];

/** The labs of `npm test`: the README's first example, and a short one of each plane. */
export const SHORT_LABS = {
  readme: 'test/e2e/readme.test.ts',
  data: 'test/e2e/encrypted-network.test.ts',
  services: 'test/e2e/checks.test.ts',
  gossip: 'test/e2e/partition.test.ts',
  control: 'test/e2e/managers-quorum.test.ts',
  api: 'test/e2e/api-tls.test.ts',
  tasks: 'test/e2e/tasks.test.ts',
};

/** CI runs these after `npm test`, however long that takes. */
export const CORE_LABS = [
  ...'backup chaos differential engine handover http-routes ingress policy stack upgrade volumes'
    .split(' ')
    .map((name) => `test/e2e/${name}.test.ts`),
  'test/compatibility/stored-data.test.ts',
  'test/compatibility/surface.test.ts',
];

/** These check the layout of the code, the tests and the documentation. They run first, and a failure stops the run. */
export const STRUCTURAL_CHECKS = [
  'test/c-style.test.ts',
  'test/cli/compose/manual.test.ts',
  'test/docs.test.ts',
  'test/examples.test.ts',
  'test/import-order.test.ts',
  'test/linear-time.test.ts',
  'test/model/labels.test.ts',
  'test/patterns.test.ts',
  'test/plot.test.ts',
  'test/references/references.test.ts',
  'test/scripts/suites.test.ts',
  'test/scripts/tools.test.ts',
  'test/sentences.test.ts',
  'test/terminal-checks.test.ts',
  'test/tidy.test.ts',
];

/**
 * What a machine may lack although `npm run test:tools` has run, as the reason of a skip in that file.
 *
 * @type {Readonly<Record<string, string>>}
 */
export const ALLOWED_SKIPS = {
  'test/e2e/kernel-path.test.ts': 'the kernel has no IPsec',
  'test/e2e/link-repair.test.ts': 'the kernel has no ifb',
};

/** Returns whether a file passed, and skipped no more than it may in CI. @param {import('./test-summary.mjs').Result} result */
export function isComplete({ name, failed, skipped }) {
  const allowed = ALLOWED_SKIPS[name];
  return failed === 0 && skipped.every((text) => allowed && text.endsWith(allowed));
}

/**
 * A lab starts whole agents in namespaces. A test of I/O has one part with real sockets, files or processes.
 *
 * @param {string} file
 */
export function kindOf(file) {
  if (
    /(^|\/)test\/(apps\/apps|e2e\/|hosts\/|engines\/|lab\/|compatibility\/(stored|surface))/.test(
      file,
    )
  )
    return 'lab';
  if (/\bsim\b|-model\./.test(file)) return 'simulation';
  return /\/(core|wire|base|model|compose|store|orchestrate)\/|fuzz/.test(file) || !importsIo(file)
    ? 'pure'
    : 'io';
}

const IO_MODULE = /^node:(child_process|net|dgram|http|tls|worker_threads|timers)|\/(io|e2e)\//;
/** @type {Map<string, boolean>} */
const hasIo = new Map();

/**
 * Returns whether a file imports a module for I/O, itself or through the helpers of the tests.
 *
 * @param {string} file
 * @returns {boolean}
 */
function importsIo(file) {
  const known = hasIo.get(file);
  if (known !== undefined) return known;
  hasIo.set(file, false);
  const text = readFileSync(resolve(root, file), 'utf8');
  const found = [...text.matchAll(/^(?:import (?!type).*|\}) from '(.+)';$/gm)].some(
    ([, name = '']) => {
      const path = join(file, '..', name);
      return (
        IO_MODULE.test(name) ||
        (name.startsWith('.') && path.startsWith('test/') && importsIo(path))
      );
    },
  );
  hasIo.set(file, found);
  return found;
}

/** @param {string} path A file or folder. */
export function testFilesOf(path) {
  return statSync(resolve(root, path)).isDirectory()
    ? findFiles(path, '.test.ts')
    : [relative(root, resolve(root, path))];
}

/** @param {string} path @param {string} suffix */
export function findFiles(path, suffix) {
  const full = resolve(root, path);
  return readdirSync(full, { encoding: 'utf8', recursive: true })
    .filter((name) => name.endsWith(suffix))
    .map((name) => relative(root, join(full, name)))
    .sort();
}

/** Returns whether a file can run with fewer seeds. @param {string} file */
export const hasSample = (file) =>
  /^import .*\/support\/seeds\.ts';$/m.test(readFileSync(resolve(root, file), 'utf8'));

/** Returns the older releases that a file runs. Each takes about a minute to build. @param {string} file */
export function listNeededReleases(file) {
  const calls = readFileSync(resolve(root, file), 'utf8').matchAll(
    /\b(?:buildReleased\(|hasReleasedSource\(|testUpgrade\(t, )'([\d.]+)'/g,
  );
  return [...new Set(Array.from(calls, ([, release = '']) => release))];
}

/** @param {string} file @returns {import('./schedule.mjs').Job['load']} */
function classifyLoad(file) {
  const kind = kindOf(file);
  if (kind === 'lab') return EXCLUSIVE_LABS.includes(file) ? 'exclusive' : 'lab';
  return kind === 'simulation' || !importsIo(file) ? 'compute' : 'io';
}

/**
 * @param {readonly string[]} files
 * @returns {import('./schedule.mjs').Job[]}
 */
export function toJobs(files, { isSample = false, costs = readCosts() } = {}) {
  return files.map((file) => {
    const load = classifyLoad(file);
    const sample = isSample ? costs.get(file + SAMPLE_SUFFIX) : undefined;
    const { wallSeconds, cpuSeconds } = sample ?? costs.get(file) ?? DEFAULT_COSTS[kindOf(file)];
    // At low priority, wall time only reflects how busy the labs were.
    return { file, load, cpuSeconds, wallSeconds: load === 'compute' ? cpuSeconds : wallSeconds };
  });
}

/**
 * `usual` has the structural checks, the short labs, the simulations that can run a sample of their seeds, and as many
 * other files as fit its budget, cheapest first. `long` has everything that `usual` omits or only samples.
 *
 * @param {'quick' | 'usual' | 'long' | 'all'} suite
 */
export function listSuite(suite, costs = readCosts()) {
  const files = testFilesOf('test');
  if (suite === 'all') return files;
  if (suite === 'quick') return files.filter((file) => kindOf(file) === 'pure');
  const jobs = toJobs(files, { isSample: true, costs });
  const required = jobs.filter(
    ({ file }) =>
      [...STRUCTURAL_CHECKS, ...Object.values(SHORT_LABS)].includes(file) || hasSample(file),
  );
  const cheap = jobs.filter(
    (job) =>
      !required.includes(job) &&
      job.wallSeconds <= CHEAP_WALL_SECONDS_MAX &&
      listNeededReleases(job.file).length === 0,
  );
  const chosen = fillBudget(required, cheap, USUAL_BUDGET_SECONDS, ({ file }) =>
    CORE_TESTS.pattern.test(file) ? CORE_TESTS.value : 1,
  );
  const usual = new Set(chosen.map(({ file }) => file));
  return files.filter((file) =>
    suite === 'usual' ? usual.has(file) : !usual.has(file) || hasSample(file),
  );
}
