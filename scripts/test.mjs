// `npm test [-- FILES…]`: builds and runs the tests.
import { buildReleases } from './releases.mjs';
import { estimateSeconds, orderQueue } from './schedule.mjs';
import { root, setup } from './setup.mjs';
import { hasSample, listNeededReleases, toJobs } from './suites.mjs';
import { addToTally, readTally } from './tally.mjs';
import { runFiles } from './tap.mjs';
import { EXIT_INCOMPLETE } from './test-deadline.mjs';
import { Journal } from './test-journal.mjs';
import { readFileProgress, recordResult } from './test-progress.mjs';
import { readRequest, USAGE } from './test-request.mjs';
import { printSummary } from './test-summary.mjs';

/** @typedef {ReturnType<typeof readRequest>} Request */

/** @param {Request} request @param {readonly string[]} files */
function printPlan({ isListing, options }, files) {
  const jobs = toJobs(files, options);
  const isCheck = (/** @type {string} */ file) => options.checks?.includes(file) ?? false;
  const queue = (options.isRanked ? jobs : orderQueue(jobs)).toSorted(
    (a, b) => Number(isCheck(b.file)) - Number(isCheck(a.file)),
  );
  if (isListing) {
    for (const { file, load, wallSeconds } of queue) {
      const kind = isCheck(file) ? 'check' : options.mandatory?.includes(file) ? 'core' : load;
      console.log(`${wallSeconds.toFixed(1).padStart(6)} s  ${kind.padEnd(9)}  ${file}`);
    }
  }
  const minutes = (estimateSeconds(queue) / 60).toFixed(1);
  console.log(`files: ${files.length}, estimated at ${minutes} minutes on two idle cores`);
}

/** @param {Request} request @param {readonly string[]} files @param {Journal} journal */
async function run({ options }, files, journal) {
  if (files.length === 0) return { results: [], deferred: [], notes: [] };
  const { deadline, mandatory = [], isSample, recordsCosts } = options;
  await setup();
  const jobs = toJobs(files);
  const unbuilt = await buildReleases(files, (release, buildSeconds) =>
    jobs.some(
      ({ file, wallSeconds }) =>
        listNeededReleases(file).includes(release) &&
        (mandatory.includes(file) || (deadline?.hasRoomFor(buildSeconds + wallSeconds) ?? true)),
    ),
  );
  const startable = files.filter((file) => !unbuilt.includes(file));
  const outcome = await runFiles(startable, {
    ...options,
    onResult: (result) => {
      // A failure also counts if it took only some of the cases or seeds.
      const hasAllCases = recordsCosts && !(isSample && hasSample(result.name));
      if (hasAllCases || result.failed > 0) recordResult(journal, result);
    },
  });
  return { ...outcome, deferred: [...outcome.deferred, ...unbuilt] };
}

/** Runs the files that have no valid pass. @param {Request} request @returns {Promise<number>} The exit code. */
async function resume(request) {
  const journal = new Journal(root);
  const before = readFileProgress(journal, request.files);
  if (request.isStatus) {
    console.log(before.lines.join('\n'));
    return before.todo.length === 0 ? 0 : 1;
  }
  const files = request.isForced ? request.files : before.todo;
  const keptCount = request.files.length - files.length;
  if (keptCount > 0) console.log(`files with a valid pass: ${keptCount}; --force runs them too`);
  printPlan(request, files);
  if (request.isListing) return 0;
  addToTally(before.retries.map((retry) => ({ retry })));
  const outcome = await run(request, files, journal);
  // A new journal, so that edits during the run are reported.
  const after = readFileProgress(new Journal(root), request.files);
  const isDeferred = (/** @type {string} */ line) =>
    outcome.deferred.some((file) => line.startsWith(`no valid pass: ${file}:`));
  const status = printSummary({
    ...outcome,
    // A deferred file has its own line.
    notes: [...outcome.notes, ...after.lines.filter((line) => !isDeferred(line))],
    passedEarlier: request.isForced ? 0 : before.passed,
  });
  if (outcome.results.some(({ failed }) => failed > 0)) return 1;
  return outcome.deferred.length > 0 || after.todo.length > 0 ? EXIT_INCOMPLETE : status;
}

/** @param {Request} request @returns {Promise<number>} The exit code. */
async function runSelection(request) {
  const { files, notes = [], isGate } = request;
  printPlan(request, files);
  if (request.isListing || files.length === 0) {
    for (const note of notes) console.log(note);
    return 0;
  }
  // In `.ci/run`, the gate's summary includes the `npm test` before it.
  const earlier = isGate ? readTally() : { results: [], retries: [] };
  const outcome = await run(request, files, new Journal(root));
  const status = printSummary({
    ...outcome,
    earlier: earlier.results,
    notes: [...notes, ...outcome.notes, ...earlier.retries.map((text) => `repeated: ${text}`)],
  });
  // Only the gate is meant to pass without some of its files.
  return status === 0 && outcome.deferred.length > 0 && !isGate ? EXIT_INCOMPLETE : status;
}

/** @type {Request} */
let request;
try {
  request = readRequest(process.argv.slice(2));
} catch (error) {
  process.stderr.write(`${/** @type {Error} */ (error).message}\nusage: ${USAGE}\n`);
  process.exit(2);
}
process.exitCode = await (request.isResumable ? resume(request) : runSelection(request));
