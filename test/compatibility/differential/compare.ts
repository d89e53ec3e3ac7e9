import type { Test } from 'tap';
import { builtProgram } from '../../../src/base/io/package-root.js';
import { CORRECTIONS } from './corrections.js';
import { Baseline, readRecording } from './outcomes.js';
import { runCases } from './run-cases.js';
import type { Case } from './script.js';

/** Runs the cases with the current build, and asserts for each that it has the expected outcome. */
export async function compareWithRelease(t: Test, cases: readonly Case[]): Promise<void> {
  const baseline = new Baseline(readRecording(), CORRECTIONS);
  await runCases(cases, {
    main: builtProgram('main.js'),
    baseline,
    onResult: ({ name }, { outcome, log, error }) =>
      t.strictSame(error ? [error] : baseline.compare(name, outcome), [], name, { log }),
  });
}
