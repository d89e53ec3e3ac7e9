// Line coverage of the TypeScript in `src`, from the block counts that V8 writes under NODE_V8_COVERAGE.
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './setup.mjs';
import { findFiles } from './suites.mjs';

const RAW = '.tap/coverage';
const REPORT = '.tap/coverage.tsv';
const SOURCE_URL = /(?<!\/dist)\/(src\/(?!.*\/src\/).+)\.[jt]s$/;
/** Excludes comments and lines of punctuation. Types are already blanked out. */
const CODE_LINE = /^(?!\s*(\/\/|\/?\*)).*\w/;

/** @typedef {{ startOffset: number, endOffset: number, count: number }} Range */

/** Deletes earlier counts, and returns the environment in which a test writes new ones. */
export function startCoverage() {
  rmSync(join(root, RAW), { recursive: true, force: true });
  return { NODE_V8_COVERAGE: join(root, RAW) };
}

/** A line is covered when all its code has run, in any processes: `if (bad) throw …` is not until it has thrown. */
export class FileCoverage {
  #text;
  #executed;

  /** @param {string} text */
  constructor(text) {
    this.#text = text;
    this.#executed = new Uint8Array(text.length);
  }

  /** @param {readonly Range[]} ranges From one process. They nest, and the innermost one has the count. */
  add(ranges) {
    // A subprocess that loaded the source instead of the runner's copy has other offsets.
    if (ranges[0]?.endOffset !== this.#text.length) return;
    const executed = new Uint8Array(this.#text.length);
    const outerFirst = ranges.toSorted(
      (a, b) => a.startOffset - b.startOffset || b.endOffset - a.endOffset,
    );
    for (const { startOffset, endOffset, count } of outerFirst)
      executed.fill(Math.sign(count), startOffset, endOffset);
    for (let i = 0; i < executed.length; i++) if (executed[i]) this.#executed[i] = 1;
  }

  countLines() {
    const missed = [];
    let [total, offset] = [0, 0];
    for (const [index, line] of this.#text.split('\n').entries()) {
      if (CODE_LINE.test(line)) {
        total++;
        if ([...line.matchAll(/\w+/g)].some((word) => !this.#executed[offset + word.index]))
          missed.push(index + 1);
      }
      offset += line.length + 1;
    }
    return { total, missed };
  }
}

/** @param {string} path @returns {{ url: string, functions: { ranges: Range[] }[] }[]} */
function readCounts(path) {
  try {
    return JSON.parse(readFileSync(path, 'utf8')).result;
  } catch {
    // A test killed this process while it was writing.
    return [];
  }
}

/** Writes each file's uncovered lines to the report, and returns a summary by directory. */
export function reportCoverage() {
  /** @type {Map<string, FileCoverage>} */
  const files = new Map();
  for (const source of findFiles('src', '.ts')) {
    const copy = join(root, '.tap/js', source.replace(/ts$/, 'js'));
    if (existsSync(copy)) files.set(source, new FileCoverage(readFileSync(copy, 'utf8')));
  }
  for (const path of existsSync(join(root, RAW)) ? findFiles(RAW, '.json') : [])
    for (const { url, functions } of readCounts(join(root, path)))
      files.get(`${SOURCE_URL.exec(url)?.[1]}.ts`)?.add(functions.flatMap(({ ranges }) => ranges));
  const rows = [...files].map(([file, coverage]) => ({ file, ...coverage.countLines() }));
  const table = rows.map(
    ({ file, total, missed }) => `${file}\t${total}\t${missed.length}\t${missed.join(' ')}\n`,
  );
  writeFileSync(join(root, REPORT), `# file\tlines\tuncovered\tline numbers\n${table.join('')}`);
  const directories = new Set(rows.flatMap(({ file }) => /^src\/[^/]+\//.exec(file) ?? []));
  const summary = [...directories, 'src/'].map((directory) => {
    const inside = rows.filter(({ file }) => file.startsWith(directory));
    const total = inside.reduce((sum, row) => sum + row.total, 0);
    const missed = inside.reduce((sum, row) => sum + row.missed.length, 0);
    return `coverage: ${directory} ${(100 - (100 * missed) / total).toFixed(1)} % of ${total} lines`;
  });
  return [...summary, `coverage: ${REPORT} lists the uncovered lines`];
}
