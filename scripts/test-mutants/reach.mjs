// Finds out which test files reach each mutant, because no other file can detect it.
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { root } from '../setup.mjs';
import { findFiles } from '../suites.mjs';
import { digestInputs } from '../test-fingerprint.mjs';
import { writeAtomically } from '../test-loader/strip.mjs';
import { writeCopy, writeTree } from '../test-loader/tree.mjs';
import { listReached } from './record-reach.mjs';
import { runTest } from './run.mjs';

const TREE = 'js-reach';
const CACHE = join(root, '.tap/mutants');
const HOOK = `--import=${new URL('./record-reach.mjs', import.meta.url).href}`;
const LIMITS = { cpuSeconds: 900, wallSeconds: 900 };

/**
 * @typedef {object} Reach What one test file does without a mutant.
 * @property {string} file
 * @property {ReadonlySet<string>} ids
 * @property {number} cpuSeconds
 * @property {number} wallSeconds
 */

/**
 * Stryker's code calls two helpers at each mutant, which makes tight loops up to 50 times as slow. No mutant is active in
 * this copy, and counts are not needed, so the calls become a constant and a store into one array.
 *
 * @param {string} code
 * @param {number} size Exceeds the highest ID.
 */
export function inlineProbes(code, size) {
  const inlined = code
    .replace(/\bstryMutAct_\w+\("\d+"\)/g, 'false')
    .replace(/\bstryCov_\w+\(("[\d", ]+)\)/g, (_, /** @type {string} */ ids) =>
      ids.replace(/"(\d+)"(, )?/g, '__reached[$1] = ').concat('1'),
    );
  return `const __reached = (globalThis.__reached ??= new Uint8Array(${size})); ${inlined}`;
}

/**
 * Writes the instrumented copy, and loads it here.
 *
 * @param {readonly { file: string, code: string }[]} instrumented
 * @param {readonly import('./catalog.mjs').Mutant[]} mutants
 * @returns {Promise<Set<string>>} The mutants that are reached by merely importing their module.
 */
export async function writeInstrumented(instrumented, mutants) {
  const size = mutants.reduce((highest, { id }) => Math.max(highest, Number(id)), 0) + 1;
  await writeTree(TREE);
  for (const { file, code } of instrumented)
    writeCopy(join(root, file), inlineProbes(code, size), TREE);
  for (const { file } of instrumented)
    await import(pathToFileURL(join(root, '.tap', TREE, file.replace(/ts$/, 'js'))).href);
  return new Set(listReached());
}

/** Runs test files without a mutant. */
export class ReachMeter {
  /** The first failure of each file that does not pass. @type {Map<string, string>} */
  failures = new Map();
  /** Leaves out the test files, so that adding a case for a missed mutant measures only that file again. */
  #shared = digestInputs(root, [
    'package-lock.json',
    ...['src', 'test', 'bench', 'scripts']
      .flatMap((directory) => findFiles(directory, ''))
      .filter((path) => !/\.(test\.ts|md)$/.test(path)),
  ]);
  /** @type {Map<string, Promise<Reach | undefined>>} */
  #runs = new Map();
  #mutantCount;

  /** @param {number} mutantCount Changes with the areas and the operators, which renumber the mutants. */
  constructor(mutantCount) {
    this.#mutantCount = mutantCount;
    mkdirSync(CACHE, { recursive: true });
  }

  /**
   * The result is cached until the file, the product or any test helper changes.
   *
   * @param {string} file
   * @returns {Promise<Reach | undefined>} Undefined if the file fails.
   */
  async measure(file) {
    const path = cachePathOf(file);
    const cached = existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : undefined;
    return cached?.fingerprint === this.#fingerprint(file)
      ? { ...cached, ids: new Set(cached.ids) }
      : this.#runOnce(file);
  }

  /** A cached pass is not enough: the file may fail now for an outside reason, such as a full disk. @param {string} file */
  async passesNow(file) {
    return (await this.#runOnce(file)) !== undefined;
  }

  /** @param {string} file */
  #fingerprint(file) {
    return `${this.#shared} ${digestInputs(root, [file])} ${this.#mutantCount}`;
  }

  /** @param {string} file */
  #runOnce(file) {
    const run = this.#runs.get(file) ?? this.#run(file);
    this.#runs.set(file, run);
    return run;
  }

  /** @param {string} file */
  async #run(file) {
    const path = cachePathOf(file);
    const output = `${path}.${process.pid}`;
    const { outcome, failure, cpuSeconds, wallSeconds } = await runTest(file, {
      tree: TREE,
      limits: LIMITS,
      nodeFlags: [HOOK],
      env: { SHOAL_TEST_REACH: output },
    });
    const ids = outcome === 'passed' ? JSON.parse(readFileSync(output, 'utf8')) : undefined;
    rmSync(output, { force: true });
    if (ids === undefined) {
      this.failures.set(file, failure);
      return undefined;
    }
    const fingerprint = this.#fingerprint(file);
    writeAtomically(path, JSON.stringify({ fingerprint, file, ids, cpuSeconds, wallSeconds }));
    return { file, ids: new Set(ids), cpuSeconds, wallSeconds };
  }
}

/** @param {string} file */
const cachePathOf = (file) => join(CACHE, `${file.replaceAll('/', '_')}.json`);
