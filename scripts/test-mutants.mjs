// `npm run test:mutants`: plants a random sample of one-line bugs in the pure cores, and reports which of them the
// tests of `npm test` miss (ADR 96). The sources themselves are never modified.
import { existsSync, rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { readGraph } from './import-graph.mjs';
import { root, setup } from './setup.mjs';
import { findFiles, kindOf, listSuite, STRUCTURAL_CHECKS, testFilesOf } from './suites.mjs';
import { bundlePackages } from './test-loader/packages.mjs';
import { writeTree } from './test-loader/tree.mjs';
import {
  AREAS,
  describeMutant,
  drawSample,
  instrument,
  readSources,
} from './test-mutants/catalog.mjs';
import { ReachMeter, writeInstrumented } from './test-mutants/reach.mjs';
import { TEARDOWN_SECONDS } from './test-mutants/run.mjs';
import { selectTests, tryMutant } from './test-mutants/trial.mjs';
import { stopChildrenOnSignal } from './test-processes.mjs';

const USAGE = `npm run test:mutants -- [OPTION…] [AREA, DIRECTORY, FILE or FILE:LINE…]
areas: ${Object.keys(AREAS).join(', ')}
options: --sample N (100), --seed TEXT, --tests FILE or DIRECTORY, --minimum PERCENT, --jobs N, --list`;

/** @typedef {import('./test-mutants/catalog.mjs').Mutant} Mutant */

/** @param {string} path */
function listTests(path) {
  const files = existsSync(resolve(root, path)) ? testFilesOf(path) : [];
  if (!files.some((file) => file.endsWith('.test.ts')))
    throw new Error(`--tests: '${path}' is not a test file, or a directory of them`);
  return files;
}

/** Throws if the command line is invalid. @param {string[]} args */
async function readRequest(args) {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      sample: { type: 'string', default: '100' },
      seed: { type: 'string', default: String(Date.now()) },
      tests: { type: 'string', multiple: true },
      minimum: { type: 'string', default: '0' },
      jobs: { type: 'string', default: String(Math.min(availableParallelism(), 16)) },
      list: { type: 'boolean', default: false },
    },
  });
  if (!/^[1-9]\d*$/.test(values.sample)) throw new Error('--sample takes a whole number above 0');
  if (!/^[1-9]\d?$/.test(values.jobs)) throw new Error('--jobs takes a whole number from 1 to 99');
  if (!/^(100|\d\d?(\.\d+)?)$/.test(values.minimum))
    throw new Error('--minimum takes a percentage from 0 to 100, without the % sign');
  const tests = [...new Set(values.tests?.flatMap(listTests) ?? listSuite('usual'))];
  const { mutants, instrumented } = await instrument(await readSources());
  const matching = positionals.flatMap((word) => {
    const name = word.replace(/^\.\/|\/$/g, '');
    const found = mutants.filter(
      ({ source: { area, file }, line }) =>
        [area, file, `${file}:${line}`].includes(name) || file.startsWith(`${name}/`),
    );
    if (found.length === 0) throw new Error(`'${word}' has no mutants in any of the areas`);
    return found;
  });
  const population = positionals.length > 0 ? [...new Set(matching)] : mutants;
  const sample = drawSample(population, Number(values.sample), values.seed);
  return { ...values, tests, mutants, instrumented, population, sample };
}

/**
 * Returns the tests that can load a mutant. Labs cannot, because their agents run the bundle.
 *
 * @param {readonly string[]} tests
 * @param {readonly Mutant[]} sample
 */
function listCandidates(tests, sample) {
  const modules = ['src', 'bench', 'test'].flatMap((directory) => findFiles(directory, '.ts'));
  const graph = readGraph(root, modules);
  const files = new Set(sample.map(({ source }) => source.file));
  const dependents = new Set(
    [...files].flatMap((file) => [...graph.allDependents(file, (name) => name !== 'src/main.ts')]),
  );
  // The structural checks and the tests of scripts name sources without running them.
  const readsOnly = (/** @type {string} */ file) =>
    STRUCTURAL_CHECKS.includes(file) || file.startsWith('test/scripts/');
  return tests.filter((file) => dependents.has(file) && kindOf(file) !== 'lab' && !readsOnly(file));
}

/**
 * @template Item, Result
 * @param {readonly Item[]} items
 * @param {number} workers
 * @param {(item: Item, worker: number) => Promise<Result>} work
 */
async function mapConcurrently(items, workers, work) {
  /** @type {Result[]} */
  const results = [];
  const queue = items.entries();
  await Promise.all(
    Array.from({ length: workers }, async (_, worker) => {
      for (const [index, item] of queue) results[index] = await work(item, worker);
    }),
  );
  return results;
}

/** @param {Awaited<ReturnType<typeof readRequest>>} request @returns {Promise<number>} The exit code. */
async function run({ tests, mutants, instrumented, sample, jobs, minimum }) {
  await setup();
  await bundlePackages();
  // Some tests start subprocesses from the ordinary copy.
  await writeTree();
  stopChildrenOnSignal(TEARDOWN_SECONDS);
  const workers = Number(jobs);
  const onImport = await writeInstrumented(instrumented, mutants);
  const candidates = listCandidates(tests, sample);
  console.log(`recording which mutants each test reaches; files: ${candidates.length}`);
  const meter = new ReachMeter(mutants.length);
  const measured = await mapConcurrently(candidates, workers, (file) => meter.measure(file));
  const reaches = measured.filter((reach) => reach !== undefined);

  const treeOf = (/** @type {number} */ worker) => `js-${process.pid}-${worker}`;
  for (let worker = 0; worker < workers; worker++) {
    const path = join(root, '.tap', treeOf(worker));
    process.on('exit', () => rmSync(path, { recursive: true, force: true }));
    await writeTree(treeOf(worker));
  }
  const results = await mapConcurrently(sample, workers, async (mutant, worker) => {
    const selected = selectTests(mutant, { mutants, reaches, onImport });
    const verdict = await tryMutant(mutant, selected, treeOf(worker), meter);
    const detail = 'by' in verdict ? `  # ${verdict.by}` : '';
    console.log(`${verdict.outcome.padEnd(9)}  ${describeMutant(mutant)}${detail}`);
    return { mutant, isDetected: 'by' in verdict };
  });

  for (const [file, failure] of meter.failures)
    console.log(`left out, because it fails without a mutant: ${file}: ${failure}`);
  const missed = results.filter(({ isDetected }) => !isDetected);
  for (const line of missed.map(({ mutant }) => describeMutant(mutant)).sort())
    console.log(`missed: ${line}`);
  for (const area of Object.keys(AREAS)) {
    const own = results.filter(({ mutant }) => mutant.source.area === area);
    const detected = own.filter(({ isDetected }) => isDetected);
    if (own.length > 0) console.log(`${area}: ${detected.length} of ${own.length}`);
  }
  const detectedCount = results.length - missed.length;
  console.log(`${detectedCount} of ${results.length} mutants detected`);
  return meter.failures.size > 0 || 100 * detectedCount < Number(minimum) * results.length ? 1 : 0;
}

if (process.argv.includes('--help')) {
  console.log(`usage: ${USAGE}`);
  process.exit(0);
}
const request = await readRequest(process.argv.slice(2)).catch((error) => {
  process.stderr.write(`${error.message}\nusage: ${USAGE}\n`);
  process.exit(2);
});
console.log(
  `mutants: ${request.sample.length} of ${request.population.length}, seed ${request.seed}`,
);
if (request.list) for (const mutant of request.sample) console.log(describeMutant(mutant));
else process.exitCode = await run(request);
