// Checks the format and the names of all C and C++. `node scripts/c-style.mjs --write` also formats it.
//
// Functions, variables, fields and namespaces are in snake_case, constants, enumerators and macros in UPPER_CASE, and
// C++ types and typedefs in PascalCase.
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Versions format differently, so only this one counts. .ci/run installs Debian's package of the same name. */
const FORMATTER = 'clang-format-14';

const root = fileURLToPath(new URL('..', import.meta.url));

/** Comments, literals and includes, which may contain any word. */
const TEXT = /\/\*[\s\S]*?\*\/|\/\/.*|#include.*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])'/g;

/** Each pattern finds the names that break a rule. @type {readonly [RegExp, string][]} */
const RULES = [
  [/\b([a-z][a-z\d_]*[A-Z]\w*)/g, 'snake_case, or UPPER_CASE if it is a constant'],
  [/\bconstexpr [\w:* ]{1,80} ([a-z]\w*)(?= =|\[)/g, 'UPPER_CASE'],
  // A macro with parameters may stand for a function.
  [/#define ([a-z]\w*)\s/g, 'UPPER_CASE'],
  [/\b(?:class|using) ([a-z]\w*) [{=:]/g, 'PascalCase'],
];

/** Returns a sentence for each name that breaks the convention. @param {string} source */
export function findBadNames(source) {
  const code = source.replace(TEXT, ' ');
  const sentences = RULES.flatMap(([pattern, wanted]) =>
    [...code.matchAll(pattern)].map(([, name]) => `write ${name} in ${wanted}`),
  );
  return [...new Set(sentences)];
}

/** @param {boolean} shouldWrite @returns {boolean} Whether all is well. */
function checkSources(shouldWrite) {
  const paths = ['bench', 'src', 'test'].flatMap((folder) =>
    readdirSync(join(root, folder), { encoding: 'utf8', recursive: true })
      .filter((name) => /\.(c|cc|h)$/.test(name))
      .map((name) => join(folder, name)),
  );
  const badNames = paths.flatMap((path) =>
    findBadNames(readFileSync(join(root, path), 'utf8')).map((text) => `${path}: ${text}`),
  );
  for (const text of badNames) process.stderr.write(`${text}\n`);
  return checkFormat(paths, shouldWrite) && badNames.length === 0;
}

/** @param {string[]} paths @param {boolean} shouldWrite */
function checkFormat(paths, shouldWrite) {
  const flags = shouldWrite ? ['-i'] : ['--dry-run', '--Werror'];
  const { status, error } = spawnSync(FORMATTER, [...flags, ...paths], {
    cwd: root,
    stdio: 'inherit',
  });
  if (error !== undefined) {
    process.stderr.write(`C and C++ are not checked for their format: install ${FORMATTER}\n`);
    return !shouldWrite;
  }
  if (status !== 0) process.stderr.write("to format C and C++, run 'npm run format'\n");
  return status === 0;
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  process.exitCode = checkSources(process.argv.includes('--write')) ? 0 : 1;
