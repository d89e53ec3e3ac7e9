// The results of earlier runs in this checkout, from which `npm test -- --all` and `npm run test:release` resume.
// Each attempt is appended as it ends, so an interrupted run loses only the tests that were running.
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { readRevision } from './test-git.mjs';
import { Inputs } from './test-inputs.mjs';

const PATH = '.shoal/test-results.jsonl';

/**
 * @typedef {import('./test-inputs.mjs').Subject} Subject
 *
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
 * @property {Entry | undefined} last The latest attempt, preferring those with the current inputs.
 * @property {string} state Describes `last`.
 * @property {string[]} retries Every failure with the current inputs that another attempt followed.
 */

export class Journal {
  #path;
  #inputs;
  #revision;
  /** @type {Map<string, Entry[]>} */
  #entries = new Map();

  /** Takes the fingerprints, so create it before building what will be tested. @param {string} checkout */
  constructor(checkout) {
    this.#path = join(checkout, PATH);
    this.#inputs = new Inputs(checkout);
    this.#revision = readRevision(checkout);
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

  /** @param {string} name @param {Subject} subject @param {Attempt} attempt */
  record(name, subject, attempt) {
    const isTrusted = attempt.outcome !== 'passed' || this.#inputs.isUnchanged(subject);
    const fingerprint = isTrusted ? this.#inputs.fingerprint(subject) : 'edited during the run';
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
   * @param {Subject} subject
   * @returns {Progress}
   */
  readProgress(name, subject) {
    const all = this.#entries.get(name) ?? [];
    const fingerprint = all.length > 0 && this.#inputs.fingerprint(subject);
    const current = all.filter((entry) => entry.fingerprint === fingerprint);
    const verdicts = current.filter(({ outcome }) => outcome === 'passed' || outcome === 'failed');
    const last = verdicts.at(-1) ?? current.at(-1) ?? all.at(-1);
    const change = current.length === 0 ? ', changed since' : '';
    return {
      pass: verdicts.length > 0 && last?.outcome === 'passed' ? last : undefined,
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
