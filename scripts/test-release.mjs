// `npm run test:release`: every test, on every engine, Node, kernel and architecture, in resumable parts.
import { parseArgs } from 'node:util';
import { listParts } from './release-parts.mjs';
import {
  PART_TEARDOWN_SECONDS,
  reportProgress,
  runParts,
  selectParts,
} from './release-progress.mjs';
import { root, setup } from './setup.mjs';
import { EXIT_INCOMPLETE, parseDeadline } from './test-deadline.mjs';
import { stopChildrenOnSignal } from './test-processes.mjs';
import { installTools } from './tools.mjs';

const USAGE = 'npm run test:release -- [--status] [--force] [--minutes N] [PART or GROUP…]';

function readRequest() {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        status: { type: 'boolean', default: false },
        force: { type: 'boolean', default: false },
        minutes: { type: 'string' },
      },
    });
    const all = listParts();
    const names = selectParts(Object.keys(all), positionals);
    const parts = Object.fromEntries(Object.entries(all).filter(([name]) => names.includes(name)));
    return { ...values, all, parts, deadline: parseDeadline(values.minutes) };
  } catch (error) {
    console.error(`${/** @type {Error} */ (error).message.trimEnd()}\nusage: ${USAGE}`);
    process.exit(2);
  }
}

const { status, force, all, parts, deadline } = readRequest();
const before = reportProgress(root, parts);
console.log(before.text);
if (status) process.exitCode = before.isComplete ? 0 : 1;
else {
  installTools({ isForRelease: true });
  await setup();
  stopChildrenOnSignal(PART_TEARDOWN_SECONDS);
  const options = { isForced: force, log: console.log, deadline };
  const { failed, deferred } = await runParts(root, parts, options);
  const { done, isComplete } = reportProgress(root, parts);
  console.log(reportProgress(root, all).text);
  if (deferred.length > 0) console.log(`deferred: ${deferred.join(', ')}`);
  console.log(`parts: ${done} passed, ${failed.length} failed`);
  if (failed.length > 0) process.exitCode = 1;
  else if (deferred.length > 0 || !isComplete) process.exitCode = EXIT_INCOMPLETE;
}
