// Decides whether the tests detect one mutant.
import { join } from 'node:path';
import { root } from '../setup.mjs';
import { kindOf } from '../suites.mjs';
import { writeCopy } from '../test-loader/tree.mjs';
import { applyMutant } from './catalog.mjs';
import { runTest } from './run.mjs';

/** For each directory that a test's path shares with the source's, it is assumed this much likelier to fail. */
const NEARNESS_FACTOR = 3;

/** @typedef {import('./catalog.mjs').Mutant} Mutant */
/** @typedef {import('./reach.mjs').Reach} Reach */
/** @typedef {{ outcome: 'killed' | 'timeout', by: string } | { outcome: 'survived' | 'unreached' }} Verdict */

/**
 * Returns the tests to try, with cheap and nearby ones first. Hundreds of tests import a module without using it, so a
 * mutant that is reached on import is tried only with the tests that call its module's functions, if there are any.
 *
 * @param {Mutant} mutant
 * @param {{ mutants: readonly Mutant[], reaches: readonly Reach[], onImport: ReadonlySet<string> }} survey
 */
export function selectTests(mutant, { mutants, reaches, onImport }) {
  const reaching = reaches.filter(({ ids }) => ids.has(mutant.id));
  const inFunctions = onImport.has(mutant.id)
    ? mutants.filter(({ id, source }) => source === mutant.source && !onImport.has(id))
    : [];
  const calling = reaching.filter(({ ids }) => inFunctions.some(({ id }) => ids.has(id)));
  const names = mutant.source.file.replace(/\.ts$/, '').split('/');
  const cost = (/** @type {Reach} */ { file, cpuSeconds }) => {
    const shared = file.split(/[/.]/).filter((name) => names.includes(name));
    return cpuSeconds / NEARNESS_FACTOR ** shared.length;
  };
  return (calling.length > 0 ? calling : reaching).toSorted((a, b) => cost(a) - cost(b));
}

/**
 * @param {Mutant} mutant
 * @param {readonly Reach[]} tests
 * @param {string} tree A copy of the sources that nothing else uses meanwhile.
 * @param {{ passesNow(file: string): Promise<boolean> }} control Runs a file without a mutant.
 * @returns {Promise<Verdict>}
 */
export async function tryMutant(mutant, tests, tree, control, run = runTest) {
  const path = join(root, mutant.source.file);
  writeCopy(path, applyMutant(mutant), tree);
  try {
    for (const { file, cpuSeconds, wallSeconds } of tests) {
      const limits = { cpuSeconds: 5 + 3 * cpuSeconds, wallSeconds: 60 + 5 * wallSeconds };
      let { outcome } = await run(file, { tree, limits });
      // A test with real I/O can fail because the machine is busy, so it must fail twice.
      if (outcome !== 'passed' && kindOf(file) === 'io')
        ({ outcome } = await run(file, { tree, limits }));
      if (outcome !== 'passed' && (await control.passesNow(file)))
        return { outcome: outcome === 'failed' ? 'killed' : 'timeout', by: file };
    }
    return { outcome: tests.length > 0 ? 'survived' : 'unreached' };
  } finally {
    writeCopy(path, mutant.source.code, tree);
  }
}
