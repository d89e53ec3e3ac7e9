// Labs run the whole product, so their imports cannot show which changes concern them. Each lab declares that in its
// header instead, in one or more lines such as `// @covers src/features/backup src/model/backup`.
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './setup.mjs';
import { findFiles, kindOf } from './suites.mjs';

/** These hold unrelated subsystems. A lab that declared one would hide the lack of a lab for a new subsystem. */
const TOO_BROAD = ['src', 'src/features'];

/** @typedef {ReadonlyMap<string, readonly string[]>} Covers The declared paths, by test file. */

/** @param {string} text A test file. */
export const parseCovers = (text) =>
  [...text.matchAll(/^\/\/ @covers (.*)$/gm)].flatMap(
    ([, paths = '']) => paths.match(/\S+/g) ?? [],
  );

/**
 * Reads the declarations of all labs, including those of `test:release`.
 *
 * @returns {Covers}
 */
export function readCovers() {
  const labs = findFiles('test', '.test.ts').filter((file) => kindOf(file) === 'lab');
  return new Map(
    [...labs, ...findFiles('test', '.release.ts')].map((file) => [
      file,
      parseCovers(readFileSync(join(root, file), 'utf8')),
    ]),
  );
}

/** A README in a declared directory is not part of its code. @param {readonly string[]} declared @param {string} path */
export const isCovered = (declared, path) =>
  declared.some((one) => path === one || (path.startsWith(`${one}/`) && !path.endsWith('.md')));

/**
 * Returns a message for each lab with a missing or invalid declaration, and for each source file that no lab covers.
 *
 * @param {Covers} covers
 */
export function checkCovers(covers) {
  const problems = [];
  for (const [file, declared] of covers) {
    if (!declared.some((path) => path.startsWith('src/')))
      problems.push(`${file} covers no source: start it with a line "// @covers src/DIRECTORY"`);
    for (const path of declared)
      if (TOO_BROAD.includes(path))
        problems.push(`${file}: replace ${path} with its subdirectories`);
      else if (path.endsWith('/')) problems.push(`${file}: remove the final slash of ${path}`);
      else if (!existsSync(join(root, path))) problems.push(`${file}: ${path} does not exist`);
  }
  const declared = [...new Set([...covers.values()].flat())].filter(
    (path) => !TOO_BROAD.includes(path),
  );
  for (const path of findFiles('src', ''))
    if (!path.endsWith('.md') && !isCovered(declared, path) && statSync(join(root, path)).isFile())
      problems.push(`no lab covers ${path}: add its directory to the @covers line of one`);
  return problems;
}
