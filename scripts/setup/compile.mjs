// Compiles and links C++. An object file is named by the hash of its inputs, so only changed sources are compiled again.
// Checkouts share their object files through the directory `SHOAL_OBJECT_CACHE`, if that is set.
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { copyFileSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { filesUnder, root, stampOf } from './steps.mjs';

/**
 * @typedef {object} Recipe
 * @property {string} cxx
 * @property {string[]} sources
 * @property {string[]} flags Compiler flags.
 * @property {string[][]} variants Linker flags to try in this order; the first that links is used.
 */

/** @typedef {{ source: string, object: string, command: string[] }} Unit */

const COMMON_FLAGS = ['-std=c++17', '-fno-exceptions', '-Wall', '-Wextra', '-Werror=return-type'];

export function compiler() {
  for (const name of [process.env['CXX'], 'g++', 'c++', 'clang++']) {
    if (name && spawnSync(name, ['--version'], { stdio: 'ignore' }).status === 0) return name;
  }
  return undefined;
}

/**
 * The file and all that it includes by `#include "…"`, directly or not.
 *
 * @param {string} source
 */
export function withHeaders(source) {
  const paths = new Set([source]);
  for (const path of paths) {
    for (const [, name = ''] of readFileSync(path, 'utf8').matchAll(/^#\s*include "(.+?)"/gm)) {
      const header = join(dirname(path), name);
      if (existsSync(header)) paths.add(header);
    }
  }
  return [...paths];
}

/** The target appears complete or not at all. @param {string} from @param {string} to */
function copyObject(from, to) {
  if (!existsSync(from) || existsSync(to)) return;
  try {
    mkdirSync(dirname(to), { recursive: true });
    copyFileSync(from, `${to}.${process.pid}`);
    renameSync(`${to}.${process.pid}`, to);
  } catch {
    // A cache that belongs to another user only costs a compilation.
  }
}

/**
 * Names each source's object file, takes it from the cache if possible, and deletes outdated ones.
 *
 * @param {Recipe} recipe
 * @param {string} target
 * @returns {Unit[]}
 */
export function prepareUnits({ cxx, sources, flags }, target) {
  const directory = `${target}.objects`;
  const tool = [execFileSync(cxx, ['--version']), process.arch, ...COMMON_FLAGS, ...flags]
    .join('\0')
    .replaceAll(root, '');
  const units = sources.map((source) => {
    const hash = createHash('sha256').update(tool + stampOf(withHeaders(source)));
    const command = [cxx, ...COMMON_FLAGS, ...flags, '-c', source];
    return { source, object: join(directory, `${hash.digest('hex')}.o`), command };
  });
  const objects = units.map(({ object }) => object);
  mkdirSync(directory, { recursive: true });
  for (const path of filesUnder(directory, /./)) if (!objects.includes(path)) rmSync(path);
  const cache = process.env['SHOAL_OBJECT_CACHE'];
  if (cache) for (const object of objects) copyObject(join(cache, basename(object)), object);
  return units;
}

/** Runs the scripts from its standard input on all CPUs. */
const XARGS = ['-0', '-r', '-n1', `-P${availableParallelism()}`, 'sh', '-c'];

/** @param {string[]} words */
const quote = (...words) => words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(' ');

/** Returns a script for each missing object. An interrupted compiler leaves no object file. @param {Unit[]} units */
const scriptsOf = (units) =>
  units
    .filter(({ object }) => !existsSync(object))
    .map(({ object, command }) => {
      const partial = `${object}.partial`;
      return `${quote(...command, '-o', partial)} && mv ${quote(partial, object)}\0`;
    })
    .join('');

/**
 * Compiles in the background, best effort: `buildBinary` retries a unit that failed, and prints its errors.
 *
 * @param {Unit[]} units
 * @returns {Promise<void>}
 */
export function precompile(units) {
  const input = scriptsOf(units);
  return new Promise((resolve) => {
    if (input === '') return resolve();
    const { stdin } = execFile('xargs', XARGS, { maxBuffer: 64 << 20 }, (error, _, warnings) => {
      if (error === null) process.stderr.write(warnings);
      resolve();
    });
    stdin?.on('error', () => {}).end(input);
  });
}

/**
 * Compiles the changed sources and links `target`. Returns false after printing the compiler's errors.
 *
 * @param {Recipe} recipe
 * @param {string} target
 */
export function buildBinary(recipe, target) {
  const { cxx, variants } = recipe;
  const units = prepareUnits(recipe, target);
  spawnSync('xargs', XARGS, { input: scriptsOf(units), stdio: ['pipe', 2, 2] });
  const objects = units.map(({ object }) => object);
  const cache = process.env['SHOAL_OBJECT_CACHE'];
  if (cache) for (const object of objects) copyObject(object, join(cache, basename(object)));
  const partial = `${target}.${process.pid}`;
  const isBuilt =
    objects.every(existsSync) &&
    variants.some((linkFlags, i) => {
      const stderr = i === variants.length - 1 ? 2 : 'ignore';
      const args = [...objects, ...linkFlags, '-o', partial];
      return spawnSync(cxx, args, { cwd: root, stdio: ['ignore', stderr, stderr] }).status === 0;
    });
  // Renamed into place: processes that have the old file mapped keep it.
  if (isBuilt) renameSync(partial, target);
  else rmSync(partial, { force: true });
  return isBuilt;
}
