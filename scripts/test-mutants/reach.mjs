// Finds out which test files reach each mutant, because no other file can detect it.
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { root } from '../setup.mjs';
import { Inputs, toSubject } from '../test-inputs.mjs';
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
