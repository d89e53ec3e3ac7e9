/** `npm test` runs a sample of each simulation's seeds; CI and files named on the command line run all. */
import { fuzzRuns } from './fuzz.js';

const SAMPLE_DIVISOR = 5;

export const IS_SAMPLE = process.env['SHOAL_TEST_SEEDS'] === 'sample';

/** Returns how many seeds to run, given the number that CI runs. */
export function seedCount(all: number): number {
  return IS_SAMPLE ? Math.ceil(all / SAMPLE_DIVISOR) : fuzzRuns(all);
}
