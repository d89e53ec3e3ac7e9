// The three C++ parts. Without a compiler the agent uses its portable drivers, and runs only containers.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { put } from '../package/files.mjs';
import { buildBinary, compiler, precompile, prepareUnits, withHeaders } from './compile.mjs';
import { filesUnder, isFresh, report, root, stampOf } from './steps.mjs';

/**
 * @typedef {object} NativePart
 * @property {string} folder All .cc files below it are compiled into one output.
 * @property {string} output
 * @property {string} what
 * @property {string[]} flags Compiler flags.
 * @property {boolean} [isUnity] Compiles each directory as one translation unit, so that the C++ library's headers are
 *   parsed once. File-local names must then be unique within a directory.
 * @property {string[][]} variants Linker flags to try in this order; the first that links is used.
 * @property {string} fallback
 */

/** @type {NativePart[]} */
export const NATIVE = [
  {
    folder: 'src/dataplane/native',
    output: 'shoal-native.node',
    what: 'the native packet and ingress drivers',
    flags: [
      '-O3',
      '-pthread',
      '-fPIC',
      '-fvisibility=hidden',
      '-DNAPI_VERSION=8',
      '-I',
      join(root, 'node_modules/node-api-headers/include'),
    ],
    isUnity: true,
    variants: [['-pthread', '-shared']],
    fallback: 'the agent will use its portable drivers (slower)',
  },
  {
    folder: 'src/runtime/host/native',
    output: 'shoal-shim',
    what: 'the task supervisor',
    flags: ['-O2', '-fno-rtti'],
    // A static binary starts faster and uses less memory, but not every system has static libraries.
    variants: [['-static'], []],
    fallback: "tasks of the image 'host' cannot run",
  },
  {
    folder: 'src/bench/native',
    output: 'shoal-load',
    what: 'the load generator',
    flags: ['-O2', '-pthread'],
    isUnity: true,
    variants: [['-pthread']],
    fallback: "'shoal bench' cannot measure this node",
  },
];

/** @param {string} folder Relative to the checkout. */
export const listCppSources = (folder) => filesUnder(join(root, folder), /\.cc$/);

/** @param {NativePart} part */
export const listInputs = ({ folder }) => [
  ...new Set(filesUnder(join(root, folder), /\.(cc|h)$/).flatMap(withHeaders)),
];

/**
 * Returns the files to compile, which it generates for a unity build.
 *
 * @param {NativePart} part
 * @param {string} target
 */
function prepareSources({ folder, isUnity }, target) {
  const sources = listCppSources(folder).sort();
  if (!isUnity) return sources;
  const output = `${target}.unity`;
  return [...new Set(sources.map((source) => dirname(source)))].map((directory) => {
    const path = join(output, `${relative(root, directory).replaceAll('/', '-')}.cc`);
    const members = sources.filter((source) => dirname(source) === directory);
    put(path, members.map((source) => `#include "${relative(output, source)}"\n`).join(''));
    return path;
  });
}

/** @param {NativePart} part */
const isSupported = ({ folder }) =>
  process.platform === 'linux' && listCppSources(folder).length > 0;

/**
 * @param {NativePart} part
 * @param {string} [cross]
 */
function inspect(part, cross) {
  const target = join(root, 'build', cross ?? '', part.output);
  const stamp = stampOf(listInputs(part)) + process.arch;
  return { target, stamp, isCurrent: isFresh(`${target}.stamp`, stamp) && existsSync(target) };
}

/**
 * Compiles the outdated parts in the background, so that `buildNative` only has to link them.
 *
 * @param {Promise<void>} installed Units that include the Node-API headers wait for this.
 */
export async function precompileNative(installed) {
  const parts = NATIVE.filter((part) => isSupported(part) && !inspect(part).isCurrent);
  const cxx = parts.length > 0 ? compiler() : undefined;
  if (cxx === undefined) return;
  report('compiling C++');
  const units = parts.flatMap((part) => {
    const { target } = inspect(part);
    return prepareUnits({ ...part, cxx, sources: prepareSources(part, target) }, target);
  });
  const bindings = units.filter(({ source }) =>
    withHeaders(source).some((path) => readFileSync(path, 'utf8').includes('<node_api.h>')),
  );
  await Promise.allSettled([
    precompile(units.filter((unit) => !bindings.includes(unit))),
    installed.then(() => precompile(bindings)),
  ]);
}

/**
 * Returns the built file, or undefined if it cannot be built.
 *
 * @param {NativePart} part
 * @param {string} [cross] GNU triplet of another architecture.
 */
export function buildNative(part, cross) {
  if (!isSupported(part)) return;
  const { what, fallback } = part;
  const { target, stamp, isCurrent } = inspect(part, cross);
  if (isCurrent) return target;
  const cxx = cross ? `${cross}-g++` : compiler();
  if (cxx === undefined) {
    report(`no C++ compiler found (install g++): ${fallback}`);
    return;
  }
  report(`building ${what}`);
  if (!buildBinary({ ...part, cxx, sources: prepareSources(part, target) }, target)) {
    report(`cannot build ${what}: ${fallback}`);
    return;
  }
  writeFileSync(`${target}.stamp`, stamp);
  return target;
}
