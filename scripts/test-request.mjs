// Turns the command line of `npm test` into the files to run, and the options of the run.
import { parseArgs } from 'node:util';
import { listSuite, STRUCTURAL_CHECKS, testFilesOf } from './suites.mjs';
import { parseDeadline } from './test-deadline.mjs';
import { planGate } from './test-gate.mjs';
import { readTree } from './test-git.mjs';

export const USAGE = `npm test -- [--quick] [--long] [OPTION…] [FILE or DIRECTORY…]
       npm test -- --all [--status] [--force] [OPTION…]
       npm test -- --gate [OPTION…]
options: --list, --minutes N, --coverage, --grep PATTERN, --jobs N, --timeout SECONDS, --verbose`;

/**
 * @typedef {object} Selection
 * @property {string[]} files
 * @property {string[]} [notes] Lines for the summary.
 * @property {boolean} [isGate] Deferred files do not affect the exit code.
 * @property {boolean} [isResumable] Files with a valid pass need not run.
 * @property {import('./tap.mjs').Options} options
 */

const SUITE_OPTIONS = { checks: STRUCTURAL_CHECKS, mayRepeatLabs: true };

/**
 * @param {Record<'all' | 'gate' | 'long' | 'quick', boolean>} flags
 * @param {string[]} words
 * @returns {Selection}
 */
function select(flags, words) {
  const suites = /** @type {const} */ (['quick', 'long', 'all']).filter((suite) => flags[suite]);
  if (flags.gate) {
    if (suites.length > 0 || words.length > 0)
      throw new Error('--gate takes no files, and no other selection');
    const { core, rotation } = planGate(readTree()?.head ?? '');
    const options = { mayRepeatLabs: true, isRanked: true, mandatory: core };
    return { files: [...core, ...rotation], isGate: true, options };
  }
  if (suites.length === 0 && words.length === 0) {
    const files = listSuite('usual');
    const note = `left out: ${listSuite('all').length - files.length} expensive files and most seeds, which --all runs`;
    return { files, notes: [note], options: { ...SUITE_OPTIONS, isSample: true } };
  }
  const files = new Set([
    ...words.flatMap(testFilesOf),
    ...suites.flatMap((suite) => listSuite(suite)),
  ]);
  if (files.size === 0) throw new Error(`no test files in ${words.join(', ')}`);
  if (words.length > 0) return { files: [...files], options: {} };
  return { files: [...files], isResumable: flags.all, options: SUITE_OPTIONS };
}

/** Throws if the command line is invalid. @param {string[]} args */
export function readRequest(args) {
  const flag = /** @type {const} */ ({ type: 'boolean', default: false });
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      grep: { type: 'string', short: 'g', multiple: true },
      jobs: { type: 'string', short: 'j' },
      timeout: { type: 'string', short: 't' },
      minutes: { type: 'string' },
      ...{ quick: flag, long: flag, all: flag, gate: flag },
      ...{ status: flag, force: flag, coverage: flag, list: flag, verbose: flag },
    },
  });
  const { coverage, force, grep, jobs, list, minutes, status, timeout, verbose } = values;
  if (!/^[1-9]\d*$/.test(jobs ?? '1') || !/^\d+$/.test(timeout ?? '0'))
    throw new Error('--jobs and --timeout take whole numbers');
  const deadline = parseDeadline(minutes);
  const selection = select(values, positionals);
  // A filtered run is no complete pass, and coverage needs every file to run.
  const isPlain = !grep && !coverage;
  const isResumable = selection.isResumable === true && isPlain;
  if ((status || force) && !isResumable)
    throw new Error('--status and --force need --all, without files, --grep or --coverage');
  return {
    ...selection,
    isResumable,
    isForced: force,
    isListing: list,
    isStatus: status,
    /** @type {import('./tap.mjs').Options} */
    options: {
      ...selection.options,
      deadline,
      recordsCosts: isPlain,
      measuresCoverage: coverage,
      isVerbose: verbose,
      ...(grep && { env: { TAP_GREP: grep.join('\n') } }),
      ...(jobs && { jobs: Number(jobs) }),
      ...(timeout && { timeoutSeconds: Number(timeout) }),
    },
  };
}
