// Preloaded into a test of the instrumented copy: on exit, writes the IDs of the mutants that execution has reached.
import { writeFileSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';

const path = process.env['SHOAL_TEST_REACH'];
// Subprocesses inherit Node's flags, and would overwrite the file.
delete process.env['SHOAL_TEST_REACH'];
if (path && isMainThread)
  process.on('exit', () => {
    const counts = Reflect.get(globalThis, '__stryker__')?.mutantCoverage?.static ?? {};
    writeFileSync(path, JSON.stringify(Object.keys(counts)));
  });
