// Runs parts of the release tests, and records the commit on which each one passed or failed.
import { execFileSync, spawn } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { supervise } from './test-processes.mjs';

const JOURNAL = '.shoal/release-tests.tsv';
const PART_MINUTES_MAX = 45;
const DIRTY = '-dirty';

/**
 * A word selects the part with that name, or the group whose names start with `WORD-`. No words select all parts.
 *
 * @param {readonly string[]} names
 * @param {readonly string[]} words
 */
export function selectParts(names, words) {
  const selected = words.flatMap((word) => {
    const found = names.filter((name) => name === word || name.startsWith(`${word}-`));
    if (found.length === 0)
      throw new Error(`unknown part '${word}': choose from ${names.join(', ')}`);
    return found;
  });
  return [...new Set(words.length === 0 ? names : selected)];
}

/** Returns HEAD, with a suffix if any file is modified or untracked. @param {string} checkout */
function readRevision(checkout) {
  const git = (/** @type {string[]} */ ...args) =>
    execFileSync('git', args, { cwd: checkout, encoding: 'utf8', stdio: 'pipe' }).trim();
  const isClean = git('status', '--porcelain', '--untracked-files=normal') === '';
  return git('rev-parse', '--short=12', 'HEAD') + (isClean ? '' : DIRTY);
}

/**
 * Returns a part's last run on the current revision, or else on any. It is done if it passed on this clean commit.
 *
 * @param {string} checkout
 * @param {string} name
 */
function readProgress(checkout, name) {
  const path = join(checkout, JOURNAL);
  const current = readRevision(checkout);
  const runs = (existsSync(path) ? readFileSync(path, 'utf8') : '')
    .split('\n')
    .map((line) => line.split('\t'))
    .filter(([part]) => part === name)
    .map(([, revision, outcome, minutes]) => ({ revision, outcome, minutes: Number(minutes) }));
  const last = runs.findLast(({ revision }) => revision === current) ?? runs.at(-1);
  const isDone =
    last?.outcome === 'passed' && last.revision === current && !current.endsWith(DIRTY);
  return { last, isDone };
}

/**
 * Runs the parts one after another, and continues after a failure. An interrupted part is not recorded.
 *
 * @param {string} checkout
 * @param {import('./release-parts.mjs').Parts} parts
 * @param {{ isForced: boolean, log: (line: string) => void }} options `isForced` also runs the parts that are done.
 * @returns {Promise<string[]>} The parts that failed.
 */
export async function runParts(checkout, parts, { isForced, log }) {
  const failed = [];
  for (const [name, args] of Object.entries(parts)) {
    if (!isForced && readProgress(checkout, name).isDone) continue;
    const [before, startMs] = [readRevision(checkout), performance.now()];
    log(`== ${name} on ${before}`);
    const env = { ...process.env, CI: 'true' };
    const status = await supervise(
      spawn(process.execPath, args, { cwd: checkout, env, stdio: 'inherit' }),
    );
    if (status !== 0) failed.push(name);
    // After an edit or a checkout during the run, the result belongs to neither commit.
    const revision = readRevision(checkout) === before ? before : before.replace(DIRTY, '') + DIRTY;
    const minutes = Math.ceil((performance.now() - startMs) / 60_000);
    const path = join(checkout, JOURNAL);
    mkdirSync(dirname(path), { recursive: true });
    appendFileSync(
      path,
      `${name}\t${revision}\t${status === 0 ? 'passed' : 'failed'}\t${minutes}\n`,
    );
  }
  return failed;
}

/** @param {string} checkout @param {readonly string[]} names */
export function reportProgress(checkout, names) {
  const rows = names.map((name) => ({ name, ...readProgress(checkout, name) }));
  const width = Math.max(...names.map((name) => name.length));
  const lines = rows.map(({ name, last, isDone }) => {
    const result = last
      ? `${last.outcome} on ${last.revision} in ${last.minutes} min`
      : 'never run';
    const excess =
      last && last.minutes > PART_MINUTES_MAX ? ` (over ${PART_MINUTES_MAX}: split this part)` : '';
    return `${isDone ? 'done' : 'todo'} ${name.padEnd(width)}  ${result}${excess}`;
  });
  const done = rows.filter(({ isDone }) => isDone).length;
  const current = readRevision(checkout);
  lines.push(
    current.endsWith(DIRTY)
      ? 'the working tree has uncommitted changes, so no result counts: commit or stash them'
      : `${done} of ${names.length} parts have passed on ${current}`,
  );
  return { text: lines.join('\n'), isComplete: done === names.length };
}
