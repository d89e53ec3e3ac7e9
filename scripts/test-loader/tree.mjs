// A copy of the sources as JavaScript, so that a test does not strip the types of its modules again at each start.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { bundleOf } from './packages.mjs';
import { stripTypes, writeAtomically } from './strip.mjs';

const root = new URL('../../', import.meta.url);
/** A directory in `.tap`. Mutation testing has further copies, named `js-…`. */
const DEFAULT_TREE = 'js';
const SPECIFIER = /(^(?:import |export |\} )(?:.*from )?|\bimport\()'([^'\n]+)'/gm;

const RUN_COPY = fileURLToPath(new URL('./run-copy.mjs', import.meta.url));

/** @param {URL} source @param {string} tree */
const copyOf = (source, tree) =>
  fileURLToPath(
    new URL(`.tap/${tree}/${source.href.slice(root.href.length).replace(/ts$/, 'js')}`, root),
  );

/**
 * Returns the arguments with which Node runs the copy of a source.
 *
 * @param {string} path Absolute.
 */
export const copyArguments = (path, { usesCodeCache = true, tree = DEFAULT_TREE } = {}) => [
  ...(usesCodeCache ? ['--experimental-vm-modules'] : []),
  RUN_COPY,
  copyOf(pathToFileURL(path), tree),
  path,
];

/** @returns {Promise<Set<string>>} The paths of the copied sources. */
export async function writeTree(tree = DEFAULT_TREE) {
  const copies = new Set();
  for (const folder of ['src/', 'bench/', 'test/'])
    for (const name of readdirSync(new URL(folder, root), { encoding: 'utf8', recursive: true })) {
      if (!/(?<!\.d)\.ts$/.test(name)) continue;
      const path = fileURLToPath(new URL(folder + name, root));
      writeCopy(path, await stripTypes(readFileSync(path, 'utf8')), tree);
      copies.add(path);
    }
  return copies;
}

/**
 * @param {string} path The absolute path of the source.
 * @param {string} code Its JavaScript.
 * @param {string} tree
 */
export function writeCopy(path, code, tree) {
  const source = pathToFileURL(path);
  const copy = copyOf(source, tree);
  const text = translate(source, code);
  if (!existsSync(copy) || readFileSync(copy, 'utf8') !== text) writeAtomically(copy, text);
}

/**
 * Lines stay the same; stack traces and `import.meta.url` name the source.
 *
 * @param {URL} source
 * @param {string} code
 */
function translate(source, code) {
  const text = code
    .replaceAll('import.meta.url', () => JSON.stringify(source.href))
    .replace(
      SPECIFIER,
      (_, before, name) => before + JSON.stringify(translateSpecifier(name, source)),
    );
  return `${text}\n//# sourceURL=${source.href}\n`;
}

/** @param {string} name @param {URL} source */
function translateSpecifier(name, source) {
  if (!name.startsWith('.')) return bundleOf(name) ?? name;
  return name.endsWith('.ts') ? name.replace(/ts$/, 'js') : new URL(name, source).href;
}

/**
 * tap ignores `sourceURL` in the locations of assertions.
 *
 * @param {string} line
 */
export function withSourcePaths(line) {
  return line.replace(/\.tap\/js\/(\S+)\.js\b/g, '$1.ts');
}
