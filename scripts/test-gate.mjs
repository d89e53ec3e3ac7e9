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
const STAGE_CPU_SECONDS = 1000;
/** A file that takes longer would rarely fit before the deadline if it waited for its turn. */
const LONG_WALL_SECONDS = 300;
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

/** Returns the relevant jobs, most relevant first. @param {readonly Job[]} jobs @param {ReadonlyMap<string, number>} scores */
function rank(jobs, scores) {
  const value = (/** @type {Job} */ { file, cpuSeconds }) =>
    (scores.get(file) ?? 0) / (cpuSeconds + BASE_CPU_SECONDS);
  return jobs.filter((job) => value(job) > 0).sort((a, b) => value(b) - value(a));
}

/** @param {readonly Job[]} jobs @param {string} seed */
function shuffle(jobs, seed) {
  const keyed = jobs.map((job) => ({
    job,
    key: createHash('sha256').update(`${seed} ${job.file}`).digest('hex'),
  }));
  return keyed.sort((a, b) => (a.key < b.key ? -1 : 1)).map(({ job }) => job);
}

/** Returns the jobs that start within one stage's CPU time. @param {readonly Job[]} jobs */
function takeStage(jobs) {
  const taken = [];
  let cpuSeconds = 0;
  for (const job of jobs) {
    if (cpuSeconds >= STAGE_CPU_SECONDS) break;
    cpuSeconds += job.cpuSeconds;
    taken.push(job);
  }
  return taken;
}

/**
 * Orders every file that `npm test` omits or only samples. `long` has the longest files of the relevant ones and of the
 * start of the rotation.
 *
 * @param {readonly Commit[]} history Newest first.
 * @returns {Record<'core' | 'long' | 'relevant' | 'rotation', string[]>}
 */
export function planGate(history = readHistory(HISTORY.commits), relevance = new Relevance()) {
  const jobs = toJobs(listSuite('long'));
  const core = jobs.filter(({ file }) => CORE_LABS.includes(file));
  const optional = jobs.filter((job) => !core.includes(job));
  const names = (/** @type {readonly Job[]} */ some) => some.map(({ file }) => file);
  const relevant = takeStage(rank(optional, scoreFiles(names(optional), history, relevance)));
  const others = optional.filter((job) => !relevant.includes(job));
  const rotation = shuffle(others, history[0]?.hash ?? '');
  const long = [...relevant, ...takeStage(rotation)].filter(
    (job) => job.wallSeconds > LONG_WALL_SECONDS,
  );
  return {
    core: names(orderQueue(core)),
    long: names(long),
    relevant: names(relevant.filter((job) => !long.includes(job))),
    rotation: names(rotation.filter((job) => !long.includes(job))),
  };
}
