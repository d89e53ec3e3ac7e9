// `node --import` loads this file first. The program then sees macOS, and its exit code is 99 if it touches what only Linux has.
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

/** @param {string} what */
function fail(what) {
  process.stderr.write(`${new Error(`needs Linux: ${what}`).stack}\n`);
  process.exit(99);
}

Object.defineProperty(process, 'platform', { value: 'darwin' });
process.dlopen = (_module, path) => fail(path);
const functions = /** @type {Record<string, (...args: unknown[]) => unknown>} */ (
  /** @type {unknown} */ (fs)
);
for (const name of ['existsSync', 'openSync', 'readFileSync', 'readdirSync', 'statSync']) {
  const real = functions[name];
  functions[name] = (path, ...rest) =>
    /^\/(?:proc|sys)\/|koffi/.test(String(path)) ? fail(String(path)) : real?.(path, ...rest);
}
syncBuiltinESMExports();
