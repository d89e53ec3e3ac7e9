/** `npm test` runs a sample of each simulation's seeds; CI and files named on the command line run all. */
import { fuzzRuns } from './fuzz.ts';

const SAMPLE_DIVISOR = 5;

export const IS_SAMPLE = process.env['SHOAL_TEST_SEEDS'] === 'sample';

/** Scales a count that all seeds together must reach, such as the number of injected faults, to the sample. */
export function scaledToSample(count: number): number {
  return IS_SAMPLE ? Math.ceil(count / SAMPLE_DIVISOR) : count;
}

/** Returns how many seeds to run, given the number that CI runs. */
export function seedCount(all: number): number {
  return fuzzRuns(scaledToSample(all));
}
