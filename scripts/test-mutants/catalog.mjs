// The mutants of the pure cores: small changes to the code, each of which a test should detect. Stryker generates them.
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Instrumenter } from '@stryker-mutator/instrumenter';
import { root } from '../setup.mjs';
import { findFiles } from '../suites.mjs';
import { stripTypes } from '../test-loader/strip.mjs';

/** The files and directories of each area. @type {Readonly<Record<string, readonly string[]>>} */
export const AREAS = {
  raft: ['src/control/raft/core'],
  store: ['src/control/store/core'],
  orchestration: ['src/control/orchestrate/core'],
  volumes: ['src/features/volumes/core'],
  backup: ['core', 'copy/core', 'restore/core'].map((name) => `src/features/backup/${name}`),
  roles: [
    'src/api/core/deployer',
    'src/api/core/route-table.ts',
    'src/api/io/admission.ts',
    'src/model/access.ts',
  ],
  gossip: ['src/gossip/core'],
  uplinks: ['', '-choice', '-loss', '-paths'].map(
    (suffix) => `src/dataplane/paths/core/uplink${suffix}.ts`,
  ),
  history: ['history', 'history-checker', 'read-series'].map((name) => `src/lab/core/${name}.ts`),
};

/** Most strings are messages, whose wording tests need not repeat, or members of a union, which the compiler checks. */
const EXCLUDED_OPERATORS = ['StringLiteral'];

const ignore = () => {};
const isEnabled = () => false;
const SILENT_LOGGER = {
  ...{ trace: ignore, debug: ignore, info: ignore, warn: ignore, error: ignore, fatal: ignore },
  ...{ isTraceEnabled: isEnabled, isDebugEnabled: isEnabled, isInfoEnabled: isEnabled },
  ...{ isWarnEnabled: isEnabled, isErrorEnabled: isEnabled, isFatalEnabled: isEnabled },
};

/**
 * @typedef {object} Source
 * @property {string} file
 * @property {string} area
 * @property {string} code JavaScript, with the lines and columns of the TypeScript.
 *
 * @typedef {object} Mutant
 * @property {string} id The key of its counter in the instrumented code.
 * @property {Source} source
 * @property {number} line Starts at 1, as does `column`.
 * @property {number} column
 * @property {number} start The offset of the code that it replaces.
 * @property {number} end
 * @property {string} operator
 * @property {string} replacement
 */

/** @returns {Promise<Source[]>} */
export function readSources() {
  const files = Object.entries(AREAS).flatMap(([area, paths]) =>
    paths
      .flatMap((path) => (path.endsWith('.ts') ? [path] : findFiles(path, '.ts')))
      .map((file) => ({ file, area })),
  );
  return Promise.all(
    files.map(async ({ file, area }) => ({
      file,
      area,
      code: await stripTypes(readFileSync(join(root, file), 'utf8')),
    })),
  );
}

/**
 * Returns the mutants, and for each source a version that records which of them execution reaches.
 *
 * @param {readonly Source[]} sources
 * @returns {Promise<{ mutants: Mutant[], instrumented: { file: string, code: string }[] }>}
 */
export async function instrument(sources) {
  const byName = new Map(sources.map((source) => [source.file.replace(/ts$/, 'js'), source]));
  const sourceOf = (/** @type {string} */ name) => /** @type {Source} */ (byName.get(name));
  const { files, mutants } = await new Instrumenter(SILENT_LOGGER).instrument(
    [...byName].map(([name, { code }]) => ({ name, content: code, mutate: true })),
    { plugins: null, excludedMutations: EXCLUDED_OPERATORS, ignorers: [], legacyDecorators: false },
  );
  return {
    instrumented: files.map(({ name, content }) => ({ file: sourceOf(name).file, code: content })),
    mutants: mutants
      .filter(({ status }) => status !== 'Ignored')
      .map(({ id, fileName, location: { start, end }, mutatorName, replacement }) => {
        const source = sourceOf(fileName);
        return {
          id,
          source,
          line: start.line + 1,
          column: start.column + 1,
          start: toOffset(source.code, start),
          end: toOffset(source.code, end),
          operator: mutatorName,
          replacement,
        };
      }),
  };
}

/** @param {string} code @param {{ line: number, column: number }} position Both start at 0. */
function toOffset(code, { line, column }) {
  let offset = 0;
  for (let skipped = 0; skipped < line; skipped++) offset = code.indexOf('\n', offset) + 1;
  return offset + column;
}

/** Returns the code of a source with one mutant. @param {Mutant} mutant */
export function applyMutant({ source: { code }, start, end, operator, replacement }) {
  // Without parentheses, `a || b` in place of the `a && b` of `a && b && c` would also change the grouping. But they would
  // end an optional chain, and statements cannot have them.
  const isBare =
    ['BlockStatement', 'OptionalChaining'].includes(operator) ||
    /^(case |default:)/.test(replacement);
  return code.slice(0, start) + (isBare ? replacement : `(${replacement})`) + code.slice(end);
}

/** @param {Mutant} mutant */
export function describeMutant({ source, line, column, start, end, replacement }) {
  const shorten = (/** @type {string} */ text) =>
    text.replace(/\s+/g, ' ').replace(/^(.{77}).{4,}$/, '$1...');
  const change = `${shorten(source.code.slice(start, end))}  =>  ${shorten(replacement)}`;
  return `${source.file}:${line}:${column}  ${change}`;
}

/**
 * Draws a uniform sample. A mutant's rank depends only on the seed and on the mutant itself, so an edit changes the sample
 * only within the edited file, and a larger sample contains a smaller one.
 *
 * @param {readonly Mutant[]} mutants
 * @param {number} count
 * @param {string} seed
 */
export function drawSample(mutants, count, seed) {
  const ranked = mutants.map((mutant) => {
    const identity = [seed, mutant.source.file, mutant.start, mutant.end, mutant.replacement];
    return { mutant, rank: createHash('sha256').update(JSON.stringify(identity)).digest('hex') };
  });
  ranked.sort((a, b) => (a.rank < b.rank ? -1 : 1));
  return ranked.slice(0, count).map(({ mutant }) => mutant);
}
