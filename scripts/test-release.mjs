// `npm run test:release`: every test, on every engine, Node, kernel and architecture, in resumable parts.
import { parseArgs } from 'node:util';
import { listParts } from './release-parts.mjs';
import { reportProgress, runParts, selectParts } from './release-progress.mjs';
import { root, setup } from './setup.mjs';
import { stopChildrenOnSignal, TEARDOWN_SECONDS } from './test-processes.mjs';
import { installTools } from './tools.mjs';

const USAGE = 'npm run test:release -- [--status] [--force] [PART or GROUP…]';

function readRequest() {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        status: { type: 'boolean', default: false },
        force: { type: 'boolean', default: false },
      },
    });
    const parts = listParts();
    const names = selectParts(Object.keys(parts), positionals);
    return { ...values, parts, names, progress: reportProgress(root, names) };
  } catch (error) {
    console.error(`${/** @type {Error} */ (error).message.trimEnd()}\nusage: ${USAGE}`);
    process.exit(2);
  }
}

const { status, force, parts, names, progress } = readRequest();
console.log(progress.text);
if (status) process.exitCode = progress.isComplete ? 0 : 1;
else {
  installTools({ isForRelease: true });
  await setup();
  // A part's own runner needs its full grace period first.
  stopChildrenOnSignal(TEARDOWN_SECONDS + 10);
  const selected = Object.fromEntries(
    Object.entries(parts).filter(([name]) => names.includes(name)),
  );
  const failed = await runParts(root, selected, { isForced: force, log: console.log });
  console.log(reportProgress(root, Object.keys(parts)).text);
  console.log(`parts: ${names.length - failed.length} passed, ${failed.length} failed`);
  process.exitCode = failed.length === 0 ? 0 : 1;
}
