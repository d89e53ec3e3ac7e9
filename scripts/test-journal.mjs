// The results of earlier runs in this checkout, from which `npm test -- --all` and `npm run test:release` resume.
// Each attempt is appended as it ends, so an interrupted run loses only the tests that were running.
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { readFingerprint } from './test-fingerprint.mjs';
import { readRevision } from './test-git.mjs';

const PATH = '.shoal/test-results.jsonl';

/**
 * @typedef {object} Attempt
 * @property {'passed' | 'failed' | 'skipped' | 'cancelled'} outcome `skipped`: the machine could not run all of it.
 * @property {number} seconds
 * @property {number} [passed] The number of tests.
 * @property {string | undefined} [failure] The first failure, in one line.
 * @property {string[]} [retries] For a release part, the failures of the files that it retried.
 *
 * @typedef {Attempt & { name: string, fingerprint: string, revision: string }} Entry
 *
 * @typedef {object} Progress
 * @property {Entry | undefined} pass The valid pass, if there is one.
 * @property {Entry | undefined} last The latest attempt, preferring those with the current fingerprint.
 * @property {boolean} isCurrent Whether `last` has the current fingerprint.
 * @property {string} state Describes `last`.
 * @property {string[]} retries Every failure with the fingerprint of `last` that another attempt followed.
 */

export class Journal {
  #checkout;
  #path;
  #fingerprint;
  #revision;
  /** @type {Map<string, Entry[]>} */
  #entries = new Map();

  /** Takes the fingerprint, so create it before building what will be tested. @param {string} checkout */
  constructor(checkout) {
    this.#checkout = checkout;
    this.#path = join(checkout, PATH);
    // This goes first because it refreshes git's index, which makes each later fingerprint cheap.
    this.#revision = readRevision(checkout);
    this.#fingerprint = readFingerprint(checkout);
    for (const line of existsSync(this.#path) ? readFileSync(this.#path, 'utf8').split('\n') : [])
      try {
        this.#add(JSON.parse(line));
      } catch {
        // An empty line, or one that a crash or a full disk cut short. Its test runs again.
      }
  }

  get revision() {
    return this.#revision;
  }

  /** A pass during which the tree changed belongs to neither state. @param {string} name @param {Attempt} attempt */
  record(name, attempt) {
    const isEdited =
      attempt.outcome === 'passed' && readFingerprint(this.#checkout) !== this.#fingerprint;
    const fingerprint = this.#fingerprint + (isEdited ? ' edited' : '');
    const entry = { name, fingerprint, revision: this.#revision, ...attempt };
    mkdirSync(dirname(this.#path), { recursive: true });
    // The leading newline ends a line that was cut short.
    appendFileSync(this.#path, `\n${JSON.stringify(entry)}`);
    this.#add(entry);
  }

  /**
   * A later failure overrides a pass. A later attempt that was skipped or cancelled does not.
   *
   * @param {string} name
   * @returns {Progress}
   */
  readProgress(name) {
    const all = this.#entries.get(name) ?? [];
    const isCurrent = all.some((entry) => entry.fingerprint === this.#fingerprint);
    const fingerprint = isCurrent ? this.#fingerprint : all.at(-1)?.fingerprint;
    const attempts = all.filter((entry) => entry.fingerprint === fingerprint);
    const verdicts = attempts.filter(({ outcome }) => outcome === 'passed' || outcome === 'failed');
    const last = verdicts.at(-1) ?? attempts.at(-1);
    const change = isCurrent ? '' : ', changed since';
    return {
      pass: isCurrent && last?.outcome === 'passed' ? last : undefined,
      isCurrent,
      last,
      state: last ? `${last.outcome} on ${last.revision}${change}` : 'never run',
      retries: verdicts.flatMap((entry) => [
        ...(entry.retries ?? []),
        ...(entry.outcome === 'failed' && entry !== last ? [entry.failure ?? 'failed'] : []),
      ]),
    };
  }

  /** @param {Entry} entry */
  #add(entry) {
    if (!this.#entries.has(entry.name)) this.#entries.set(entry.name, []);
    this.#entries.get(entry.name)?.push(entry);
  }
}
