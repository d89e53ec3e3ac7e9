// A copy of the sources as JavaScript. Node loads it in half the time that it needs with loader hooks, which run on a
// thread of their own.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { bundleOf } from './packages.mjs';
import { stripTypes, writeAtomically } from './strip.mjs';

const root = new URL('../../', import.meta.url);
const tree = new URL('.tap/js/', root);
const SPECIFIER = /(^(?:import |export |\} )(?:.*from )?|\bimport\()'([^'\n]+)'/gm;
/** Except in the URL of a worker, which must be the copy too. */
const OWN_URL = /import\.meta\.url(?<!\.js', import\.meta\.url)/g;

const RUN_COPY = fileURLToPath(new URL('./run-copy.mjs', import.meta.url));

/** @param {URL} source */
const copyOf = (source) =>
  fileURLToPath(new URL(source.href.slice(root.href.length).replace(/ts$/, 'js'), tree));

/**
 * Returns the arguments with which Node runs the copy of a source.
 *
 * @param {string} path Absolute.
 */
export const copyArguments = (path, { usesCodeCache = true } = {}) => [
  ...(usesCodeCache ? ['--experimental-vm-modules'] : []),
  RUN_COPY,
  copyOf(pathToFileURL(path)),
  path,
];

/** @returns {Promise<Set<string>>} The paths of the copied sources. */
export async function writeTree() {
  const copies = new Set();
  for (const folder of ['src/', 'bench/', 'test/'])
    for (const name of readdirSync(new URL(folder, root), { encoding: 'utf8', recursive: true })) {
      if (!/(?<!\.d)\.ts$/.test(name)) continue;
      const source = new URL(folder + name, root);
      const copy = copyOf(source);
      const text = await translate(source);
      if (!existsSync(copy) || readFileSync(copy, 'utf8') !== text) writeAtomically(copy, text);
      copies.add(fileURLToPath(source));
    }
  return copies;
}

/**
 * Lines stay the same; stack traces and `import.meta.url` name the source.
 *
 * @param {URL} source
 */
async function translate(source) {
  const text = (await stripTypes(readFileSync(source, 'utf8')))
    .replace(OWN_URL, () => JSON.stringify(source.href))
    .replace(
      SPECIFIER,
      (_, before, name) =>
        before +
        JSON.stringify(
          /^\..*(?<!\.js)$/.test(name) ? new URL(name, source).href : (bundleOf(name) ?? name),
        ),
    );
  return `${text}\n//# sourceURL=${source.href}\n`;
}

/**
 * tap ignores `sourceURL` in the locations of assertions.
 *
 * @param {string} line
 */
export function withSourcePaths(line) {
  return line.replace(/\.tap\/js\/(\S+)\.js\b/g, '$1.ts');
}
