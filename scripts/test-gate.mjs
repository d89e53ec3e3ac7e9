// The order of `npm test -- --gate`, which CI runs after `npm test` (ADR 95). It depends only on the commit, never on
// earlier runs.
import { createHash } from 'node:crypto';
import { orderQueue } from './schedule.mjs';
import { CORE_LABS, listSuite, toJobs } from './suites.mjs';

/**
 * Orders every file that `npm test` omits or only samples: the core labs, longest first, and then the others, shuffled.
 *
 * @param {string} commit Seeds the shuffle.
 */
export function planGate(commit) {
  const files = listSuite('long');
  const core = toJobs(files.filter((file) => CORE_LABS.includes(file)));
  const keyOf = (/** @type {string} */ file) =>
    createHash('sha256').update(`${commit} ${file}`).digest('hex');
  return {
    core: orderQueue(core).map(({ file }) => file),
    rotation: files
      .filter((file) => !CORE_LABS.includes(file))
      .sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1)),
  };
}
