// Finds out which test files reach each mutant, because no other file can detect it.
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { root } from '../setup.mjs';
import { Inputs, toSubject } from '../test-inputs.mjs';
import { writeAtomically } from '../test-loader/strip.mjs';
import { writeCopy, writeTree } from '../test-loader/tree.mjs';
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
 * Writes the instrumented copy, and loads it here.
 *
 * @param {readonly { file: string, code: string }[]} instrumented
 * @returns {Promise<Set<string>>} The mutants that are reached by merely importing their module.
 */
export async function writeInstrumented(instrumented) {
  await writeTree(TREE);
  for (const { file, code } of instrumented) writeCopy(join(root, file), code, TREE);
  for (const { file } of instrumented)
    await import(pathToFileURL(join(root, '.tap', TREE, file.replace(/ts$/, 'js'))).href);
  return new Set(Object.keys(Reflect.get(globalThis, '__stryker__').mutantCoverage.static));
}

/**
 * Returns a function that measures one file. Its result is cached until the file or the product changes.
 *
 * @param {readonly import('./catalog.mjs').Mutant[]} mutants
 * @returns {(file: string) => Promise<Reach | { file: string, failure: string }>}
 */
export function createReachMeter(mutants) {
  const inputs = new Inputs(root);
  mkdirSync(CACHE, { recursive: true });
  return async (file) => {
    // The count changes with the areas and the operators, which renumber the mutants.
    const fingerprint = `${inputs.fingerprint(toSubject(file))} ${mutants.length}`;
    const path = join(CACHE, `${file.replaceAll('/', '_')}.json`);
    const cached = existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : undefined;
    if (cached?.fingerprint === fingerprint) return { ...cached, ids: new Set(cached.ids) };
    const output = `${path}.ids`;
    const { outcome, failure, cpuSeconds, wallSeconds } = await runTest(file, {
      tree: TREE,
      limits: LIMITS,
      nodeFlags: [HOOK],
      env: { SHOAL_TEST_REACH: output },
    });
    if (outcome !== 'passed') return { file, failure };
    const ids = JSON.parse(readFileSync(output, 'utf8'));
    rmSync(output);
    writeAtomically(path, JSON.stringify({ fingerprint, file, ids, cpuSeconds, wallSeconds }));
    return { file, ids: new Set(ids), cpuSeconds, wallSeconds };
  };
}
