// Runs the parts of the release tests that have no valid pass, and reports the state of all.
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readTally } from './tally.mjs';
import { Journal } from './test-journal.mjs';
import { cancelOnAbort, supervise, TEARDOWN_SECONDS } from './test-processes.mjs';

const PART_MINUTES_MAX = 45;
/** A part's own runner needs its full grace period first. */
export const PART_TEARDOWN_SECONDS = TEARDOWN_SECONDS + 10;

/** @typedef {import('./release-parts.mjs').Parts} Parts */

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

/**
 * @param {string} checkout
 * @param {readonly string[]} args
 * @param {AbortSignal | undefined} signal
 * @returns {Promise<import('./test-journal.mjs').Attempt>}
 */
async function runPart(checkout, args, signal) {
  const directory = mkdtempSync(join(tmpdir(), 'shoal-part-'));
  const remove = () => rmSync(directory, { recursive: true, force: true });
  process.once('exit', remove);
  const tally = join(directory, 'tally');
  const env = { ...process.env, CI: 'true', SHOAL_TEST_TALLY: tally };
  const startMs = performance.now();
  const child = spawn(process.execPath, args, { cwd: checkout, env, stdio: 'inherit' });
  cancelOnAbort(child, signal, PART_TEARDOWN_SECONDS);
  const status = await supervise(child);
  const { failures, retries } = readTally(tally);
  process.off('exit', remove);
  remove();
  const attempt = { seconds: (performance.now() - startMs) / 1000, retries };
  // A cancelled program may exit with any status, even 0. Only a failure that it had already reported counts.
  if (child.killed && failures.length === 0) return { ...attempt, outcome: 'cancelled' };
  if (status === 0 && !child.killed) return { ...attempt, outcome: 'passed' };
  return { ...attempt, outcome: 'failed', failure: failures[0] ?? `exit ${status}` };
}

/**
 * Runs the parts one after another, and continues after a failure. With a deadline, a part starts only if its last
 * duration fits. A cancelled attempt gives a lower bound for that, so a long part does not use up every short budget.
 *
 * @param {string} checkout
 * @param {Parts} parts
 * @param {object} options
 * @param {boolean} options.isForced Also runs the parts that have a valid pass.
 * @param {(line: string) => void} options.log
 * @param {import('./test-deadline.mjs').Deadline | undefined} [options.deadline]
 * @returns {Promise<Record<'failed' | 'deferred', string[]>>} The names of these parts.
 */
export async function runParts(checkout, parts, { isForced, log, deadline }) {
  const [failed, deferred] = /** @type {[string[], string[]]} */ ([[], []]);
  for (const [name, part] of Object.entries(parts)) {
    // Each part builds the checkout as it is then, so it needs a fresh fingerprint.
    const journal = new Journal(checkout);
    const { pass, last } = journal.readProgress(name);
    if (pass && !isForced) continue;
    if (deadline?.hasRoomFor(part.isResumable ? 0 : (last?.seconds ?? 0)) === false) {
      deferred.push(name);
      continue;
    }
    log(`== ${name} on ${journal.revision}`);
    const args = [...part.args, ...(isForced && part.isResumable ? ['--force'] : [])];
    const attempt = await runPart(checkout, args, deadline?.signal);
    journal.record(name, attempt);
    if (attempt.outcome === 'failed') failed.push(name);
    if (attempt.outcome === 'cancelled') deferred.push(name);
  }
  return { failed, deferred };
}

/** @param {string} checkout @param {Parts} parts */
export function reportProgress(checkout, parts) {
  const journal = new Journal(checkout);
  const rows = Object.entries(parts).map(([name, part]) => ({
    name,
    isResumable: part.isResumable,
    ...journal.readProgress(name),
  }));
  const width = Math.max(...rows.map(({ name }) => name.length));
  const lines = rows.map(({ name, isResumable, pass, last, state }) => {
    const minutes = Math.ceil((last?.seconds ?? 0) / 60);
    const isTooLong = minutes > PART_MINUTES_MAX && !isResumable;
    const excess = isTooLong ? `, over ${PART_MINUTES_MAX}: split this part` : '';
    const duration = last ? ` (${minutes} min${excess})` : '';
    return `${pass ? 'done' : 'todo'} ${name.padEnd(width)}  ${state}${duration}`;
  });
  const done = rows.filter(({ pass }) => pass).length;
  lines.push(
    ...rows.flatMap(({ name, retries }) => retries.map((text) => `repeated: ${name}: ${text}`)),
    `${done} of ${rows.length} parts have a valid pass`,
  );
  return { text: lines.join('\n'), done, isComplete: done === rows.length };
}
