import type { Test } from 'tap';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import { CORRECTIONS } from './corrections.ts';
import { Baseline, digestCase, type Recording, readRecording } from './outcomes.ts';
import { runCases } from './run-cases.ts';
import type { Case } from './script.ts';

/**
 * Runs the cases with the current build, and asserts for each that it has the expected outcome.
 *
 * @returns The observed outcomes.
 */
export async function compareWithRelease(
  t: Test,
  cases: readonly Case[],
): Promise<Recording['cases']> {
  const baseline = new Baseline(readRecording(), CORRECTIONS);
  const observed: Record<string, Recording['cases'][string]> = {};
  await runCases(cases, {
    main: builtProgram('main.js'),
    baseline,
    onResult: (one, { outcome, log, error }) => {
      const { name } = one;
      observed[name] = { digest: digestCase(one), outcome };
      t.strictSame(error ? [error] : baseline.compare(name, outcome), [], name, { log });
    },
  });
  return observed;
}
