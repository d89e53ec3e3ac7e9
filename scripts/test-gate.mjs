// The order of `npm test -- --gate`, which CI runs after `npm test` (ADR 95): the core labs, the files that are most
// relevant to recent commits, and then a rotation. It depends only on the commit, never on earlier runs.
import { createHash } from 'node:crypto';
import { orderQueue } from './schedule.mjs';
import { CORE_LABS, listSuite, toJobs } from './suites.mjs';
import { readHistory } from './test-git.mjs';
import { Relevance } from './test-relevance.mjs';

/** CI does not know which commits are new, so a commit's weight decays with the number of commits after it. */
const HISTORY = { commits: 80, halfLife: 20 };
/** The shares of a change's weight that go to the changed test itself, to its direct tests and to its indirect ones. */
const SHARES = { changed: 2, direct: 1, indirect: 0.1 };
/** About half of the optional time on two cores, so that a large change does not displace the rotation. */
const RELEVANT_CPU_SECONDS = 1000;
/** Added to each file's cost, so that a barely relevant file does not rank first merely because it is cheap. */
const BASE_CPU_SECONDS = 20;

/** @typedef {import('./schedule.mjs').Job} Job */
/** @typedef {import('./test-git.mjs').Commit} Commit */

/**
 * Divides the weight of each change among the files that it affects. A lab that is alone in covering a change thus ranks
 * above many labs that share one.
 *
 * @param {readonly string[]} files
 * @param {readonly Commit[]} history
 * @param {Relevance} relevance
 */
function scoreFiles(files, history, relevance) {
  /** @type {Map<string, number>} */
  const weights = new Map();
  for (const [age, { changedLines }] of history.entries())
    for (const [path, lines] of changedLines) {
      const weight = Math.sqrt(lines) * 0.5 ** (age / HISTORY.halfLife);
      weights.set(path, (weights.get(path) ?? 0) + weight);
    }
  /** @type {Map<string, number>} */
  const scores = new Map();
  /** @type {(among: readonly string[], weight: number) => void} */
  const divide = (among, weight) => {
    for (const file of among) scores.set(file, (scores.get(file) ?? 0) + weight / among.length);
  };
  for (const [path, weight] of weights) {
    const { direct, indirect } = relevance.findAffected(path, files);
    if (files.includes(path)) divide([path], weight * SHARES.changed);
    divide(direct, weight * SHARES.direct);
    divide(indirect, weight * SHARES.indirect);
  }
  return scores;
}

/** @param {readonly Job[]} jobs @param {ReadonlyMap<string, number>} scores */
function chooseRelevant(jobs, scores) {
  const value = (/** @type {Job} */ { file, cpuSeconds }) =>
    (scores.get(file) ?? 0) / (cpuSeconds + BASE_CPU_SECONDS);
  const chosen = [];
  let cpuSeconds = 0;
  for (const job of jobs.filter((job) => value(job) > 0).sort((a, b) => value(b) - value(a))) {
    if (cpuSeconds >= RELEVANT_CPU_SECONDS) break;
    cpuSeconds += job.cpuSeconds;
    chosen.push(job.file);
  }
  return chosen;
}

/** @param {readonly string[]} files @param {string} seed */
function shuffle(files, seed) {
  const keyed = files.map((file) => ({
    file,
    key: createHash('sha256').update(`${seed} ${file}`).digest('hex'),
  }));
  return keyed.sort((a, b) => (a.key < b.key ? -1 : 1)).map(({ file }) => file);
}

/**
 * Orders every file that `npm test` omits or only samples.
 *
 * @param {readonly Commit[]} history Newest first.
 * @returns {Record<'core' | 'relevant' | 'rotation', string[]>}
 */
export function planGate(history = readHistory(HISTORY.commits), relevance = new Relevance()) {
  const remaining = listSuite('long');
  const isCore = (/** @type {string} */ file) => CORE_LABS.includes(file);
  const optional = remaining.filter((file) => !isCore(file));
  const relevant = chooseRelevant(toJobs(optional), scoreFiles(optional, history, relevance));
  return {
    core: orderQueue(toJobs(remaining.filter(isCore))).map(({ file }) => file),
    relevant,
    rotation: shuffle(
      optional.filter((file) => !relevant.includes(file)),
      history[0]?.hash ?? '',
    ),
  };
}
