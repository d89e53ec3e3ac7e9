/** `npm run test:differential`: compares chosen cases with the recording, or records them. */
import { join } from 'node:path';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import { buildReleased, RELEASES } from '../../chaos/released.ts';
import { namesOf, progress, readOptions, refuse } from '../../support/command-line.ts';
import { CASES } from './cases.ts';
import { CORRECTIONS } from './corrections.ts';
import { Baseline, digestCase, RECORDING_PATH, readRecording, writeRecording } from './outcomes.ts';
import { missingTools, runCases } from './run-cases.ts';

const HELP = `Usage: npm run test:differential -- [options]

Compares the current build with the recorded outcomes of the newest release.

  --only NAME,…   run only these cases
  --record        run the newest release, and save its outcomes
  --released      compare the newest release with its own recording
  --verbose       also print the output of the cases that pass
`;

const flags = readOptions(HELP, {
  only: { type: 'string' },
  record: { type: 'boolean' },
  released: { type: 'boolean' },
  verbose: { type: 'boolean' },
});
const allNames = CASES.map(({ name }) => name);
const names = flags.only === undefined ? allNames : namesOf('only', flags.only, allNames);
if (missingTools) refuse(missingTools);

const release = RELEASES.at(-1)!;
const recording = readRecording();
// A recording never mixes the outcomes of two releases.
const recorded = recording.release === release ? { ...recording.cases } : {};
const baseline = flags.record
  ? undefined
  : new Baseline(recording, flags.released ? [] : CORRECTIONS);
const failed: string[] = [];

await runCases(
  CASES.filter(({ name }) => names.includes(name)),
  {
    main:
      flags.record || flags.released
        ? join(buildReleased(release), 'dist/main.js')
        : builtProgram('main.js'),
    baseline,
    onResult(one, { outcome, log, error }) {
      const problems = error ? [error] : (baseline?.compare(one.name, outcome) ?? []);
      for (const line of problems.length > 0 ? problems : ['ok']) progress(`${one.name}: ${line}`);
      if (problems.length > 0 || flags.verbose)
        process.stderr.write(log.replace(/^(?=.)/gm, '    '));
      if (problems.length > 0) failed.push(one.name);
      else if (flags.record) {
        recorded[one.name] = { digest: digestCase(one), outcome };
        writeRecording(RECORDING_PATH, { release, cases: recorded });
      }
    },
  },
);
progress(
  `${failed.length} of ${names.length} cases failed${failed.length > 0 ? `: ${failed.join(',')}` : ''}`,
);
process.exitCode = failed.length > 0 ? 1 : 0;
