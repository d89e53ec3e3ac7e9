// Preloaded into a test of the instrumented copy: on exit, writes the IDs of the mutants that execution has reached.
import { writeFileSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';

export function listReached() {
  /** Set by the code from `inlineProbes`. @type {Uint8Array} */
  const flags = Reflect.get(globalThis, '__reached') ?? new Uint8Array();
  return [...flags.keys()].filter((id) => flags[id]).map(String);
}

const path = process.env['SHOAL_TEST_REACH'];
// Subprocesses inherit Node's flags, and would overwrite the file.
delete process.env['SHOAL_TEST_REACH'];
if (path && isMainThread)
  process.on('exit', () => writeFileSync(path, JSON.stringify(listReached())));
