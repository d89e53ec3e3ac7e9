// Decides when each test file starts, and estimates how long a set of files takes.
//
// All files wait in one queue, longest first unless the caller has ranked them. Labs mostly wait on timers but need the
// CPU in bursts, so a fixed number of them runs at all times. Other files start only when the labs leave CPU time idle.
import { cpus } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';

/** These run regardless of load. More busy labs would slow each other until their timeouts expire. */
const JOBS = 3;
/** The limit including the files that fill idle time. */
const JOBS_MAX = 6;
const IDLE_SAMPLE_MS = 200;
const IDLE_CORES_MIN = 0.3;
/** When only labs are left, one more may start if this many cores were idle on average over this many samples. */
const EXTRA_LAB = { idleCores: 1, samples: 25 };
/** Estimates assume two cores, which the queue keeps 90 % busy. */
const USABLE_CORES = 1.8;
/** In a ranked queue, only this many files at its head may start. Otherwise any lab would overtake all other files. */
const LOOKAHEAD = 8;

/**
 * @typedef {object} Job
 * @property {string} file
 * @property {'exclusive' | 'lab' | 'io' | 'compute'} load An exclusive lab tolerates only compute jobs beside it. Those
 * never wait on real time, so they can run at low priority.
 * @property {number} wallSeconds
 * @property {number} cpuSeconds
 */

/** @param {Job} job */
const isExclusive = ({ load }) => load === 'exclusive';
/** @param {Job} job */
const isLab = (job) => job.load === 'lab' || isExclusive(job);
/** @param {readonly number[]} values */
const sum = (values) => values.reduce((total, value) => total + value, 0);

/**
 * Exclusive labs go first, while there are no other files to wait for.
 *
 * @param {readonly Job[]} jobs
 */
export const orderQueue = (jobs) =>
  jobs.toSorted(
    (a, b) => Number(isExclusive(b)) - Number(isExclusive(a)) || b.wallSeconds - a.wallSeconds,
  );

/**
 * Returns the job to start now, if any.
 *
 * @param {readonly Job[]} queue
 * @param {readonly Job[]} running
 * @param {readonly number[]} idleCores One sample per interval since the last start.
 * @param {number} [fixedJobs] Runs this many files at a time, regardless of load.
 */
export function chooseNext(queue, running, idleCores, fixedJobs) {
  const hasExclusive = running.some(isExclusive);
  const mustWait = (/** @type {Job | undefined} */ job) =>
    hasExclusive ||
    (job !== undefined && isExclusive(job) && running.some(({ load }) => load !== 'compute'));
  if (fixedJobs !== undefined)
    return running.length < fixedJobs && !mustWait(queue[0]) ? queue[0] : undefined;
  const hasRoom = running.length < JOBS_MAX && (idleCores.at(-1) ?? 0) >= IDLE_CORES_MIN;
  const lab = queue.find(isLab);
  if (mustWait(lab)) return hasRoom ? queue.find(({ load }) => load === 'compute') : undefined;
  const labCount = running.filter(isLab).length;
  if (lab !== undefined && labCount < JOBS) return lab;
  const filler = queue.find((job) => !isLab(job));
  if (filler !== undefined) return running.length < JOBS || hasRoom ? filler : undefined;
  const recent = idleCores.slice(-EXTRA_LAB.samples);
  const isQuiet =
    recent.length === EXTRA_LAB.samples && sum(recent) / recent.length >= EXTRA_LAB.idleCores;
  return hasRoom && isQuiet && labCount === JOBS ? lab : undefined;
}

async function sampleIdleCores() {
  const idleMs = () => sum(cpus().map(({ times }) => times.idle));
  const [beforeMs, startMs] = [idleMs(), performance.now()];
  await delay(IDLE_SAMPLE_MS);
  return (idleMs() - beforeMs) / (performance.now() - startMs);
}

/**
 * @param {readonly Job[]} jobs
 * @param {number | undefined} fixedJobs
 * @param {(file: string, isLowPriority: boolean) => Promise<void>} run
 * @param {object} [options]
 * @param {boolean | undefined} [options.isRanked] Keeps the order of `jobs`.
 * @param {(job: Job) => boolean} [options.mayStart] A job is dropped once this returns false.
 */
export async function schedule(jobs, fixedJobs, run, { isRanked, mayStart = () => true } = {}) {
  let queue = (isRanked ? jobs : orderQueue(jobs)).filter(mayStart);
  /** @type {Map<Job, Promise<void>>} */
  const running = new Map();
  /** @type {number[]} */
  let idleCores = [];
  for (; queue.length > 0; queue = queue.filter(mayStart)) {
    const others = [...running.keys()];
    const candidates = isRanked ? queue.slice(0, LOOKAHEAD) : queue;
    const job = chooseNext(candidates, others, idleCores, fixedJobs);
    if (job === undefined) {
      const sample = await Promise.race([sampleIdleCores(), ...running.values()]);
      if (sample !== undefined) idleCores.push(sample);
      continue;
    }
    queue.splice(queue.indexOf(job), 1);
    idleCores = [];
    const done = run(job.file, job.load === 'compute' && others.some(isLab));
    running.set(
      job,
      done.then(() => void running.delete(job)),
    );
  }
  await Promise.all(running.values());
}

/**
 * Estimates a run on two idle cores from its tightest constraint: CPU time, lab slots, all slots, or the longest file.
 *
 * @param {readonly Job[]} jobs
 */
export function estimateSeconds(jobs) {
  const wall = (/** @type {readonly Job[]} */ some) => some.map((job) => job.wallSeconds);
  const shared = jobs.filter((job) => !isExclusive(job));
  return (
    sum(wall(jobs.filter(isExclusive))) +
    Math.max(
      sum(shared.map((job) => job.cpuSeconds)) / USABLE_CORES,
      sum(wall(shared.filter(isLab))) / JOBS,
      sum(wall(shared)) / (JOBS_MAX - 1),
      ...wall(shared),
    )
  );
}

/**
 * Adds optional jobs to the required ones, cheapest first, while the estimate stays within the budget.
 *
 * @param {readonly Job[]} required
 * @param {readonly Job[]} optional
 * @param {number} budgetSeconds
 * @param {(job: Job) => number} [value] A job of twice the value may cost twice as much.
 */
export function fillBudget(required, optional, budgetSeconds, value = () => 1) {
  const price = (/** @type {Job} */ job) =>
    Math.max(job.cpuSeconds / USABLE_CORES, job.wallSeconds / JOBS_MAX) / value(job);
  const chosen = [...required];
  for (const job of optional.toSorted((a, b) => price(a) - price(b)))
    if (estimateSeconds([...chosen, job]) <= budgetSeconds) chosen.push(job);
  return chosen;
}
