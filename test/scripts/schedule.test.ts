import t from 'tap';
import {
  chooseNext,
  estimateSeconds,
  fillBudget,
  type Job,
  schedule,
} from '../../scripts/schedule.mjs';

const job = (load: Job['load'], wallSeconds = 10, cpuSeconds = 0): Job => ({
  file: `${load}-${wallSeconds}`,
  load,
  wallSeconds,
  cpuSeconds,
});
const times = <T>(count: number, item: T): T[] => Array(count).fill(item);
const [exclusive, lab, io, compute] = [job('exclusive'), job('lab'), job('io'), job('compute')];

t.test('admission', async (t) => {
  const labs = times(3, lab);
  const quiet = times(25, 1.5);
  const cases: [why: string, queue: Job[], running: Job[], idle: number[], next?: Job][] = [
    ['other files never hold up a lab', [io, lab], [lab, lab, io, io, compute], [0], lab],
    ['busy labs keep the CPU', [lab, io, compute], labs, [2, 0.1]],
    ['idle time is filled', [lab, io, compute], labs, [0.5], io],
    ['each start needs a new sample', [io], labs, []],
    ['the total is bounded', [io], [...labs, io, io, io], quiet],
    ['a busy machine still makes progress', [compute], [io, io], [0], compute],
    ['a short pause admits no fourth lab', [lab], labs, [2, 2]],
    ['nor does moderate load', [lab], labs, times(25, 0.8)],
    ['a long pause does', [lab], labs, quiet, lab],
    ['but never a fifth', [lab], times(4, lab), quiet],
    ['an exclusive lab excludes labs and I/O', [exclusive, lab, io], [exclusive], quiet],
    ['it waits for labs and I/O, and no lab overtakes it', [exclusive, lab, io], [io], quiet],
    ['it does not wait for computation', [exclusive], [compute], [0], exclusive],
    ['it does not exclude computation', [lab, io, compute], [exclusive], [1], compute],
  ];
  for (const [why, queue, running, idle, next] of cases)
    t.equal(chooseNext(queue, running, idle), next, why);
  t.equal(chooseNext([io], [io], quiet, 1), undefined, '--jobs is a limit');
  t.equal(chooseNext([lab], labs, [0], 4), lab, '--jobs ignores load');
});

t.test('files start longest first, and computation yields only to labs', async (t) => {
  const starts = async (jobs: Job[], fixedJobs?: number) => {
    const started: string[] = [];
    await schedule(
      jobs,
      fixedJobs,
      async (file, isLow) => void started.push(isLow ? `${file} low` : file),
    );
    return started;
  };
  t.strictSame(await starts([io, job('lab', 20), job('compute', 30), exclusive], 1), [
    'exclusive-10',
    'compute-30',
    'lab-20',
    'io-10',
  ]);
  t.strictSame(await starts([compute, io, lab]), ['lab-10', 'compute-10 low', 'io-10']);
});

t.test('a ranked queue keeps its order, and labs overtake only a few files', async (t) => {
  const jobs = [...Array.from({ length: 20 }, (_, i) => job('io', i)), job('lab', 99)];
  const started: string[] = [];
  await schedule(jobs, undefined, async (file) => void started.push(file), { isRanked: true });
  t.equal(started.indexOf('lab-99'), 13);
  t.strictSame(
    started.filter((file) => file !== 'lab-99'),
    jobs.slice(0, -1).map(({ file }) => file),
  );
});

t.test('a job that no longer fits is dropped, and shorter ones still start', async (t) => {
  let remaining = 50;
  const jobs = [60, 30, 25, 15, 10, 5].map((seconds) => job('io', seconds));
  const started: string[] = [];
  const run = async (file: string) => {
    started.push(file);
    remaining -= Number(file.slice('io-'.length));
  };
  await schedule(jobs, 1, run, { mayStart: ({ wallSeconds }) => wallSeconds <= remaining });
  t.strictSame(started, ['io-30', 'io-15', 'io-5']);
});

t.test('the estimate follows the tightest constraint', async (t) => {
  t.equal(estimateSeconds([]), 0);
  t.equal(estimateSeconds([job('lab', 100), io]), 100);
  t.equal(estimateSeconds(times(30, lab)), 100);
  t.equal(estimateSeconds(times(50, io)), 100);
  t.equal(estimateSeconds(times(18, job('compute', 10, 10))), 100);
  t.equal(estimateSeconds([exclusive, lab]), 20);
});

t.test('a budget is filled by cost and value, and never drops a required job', async (t) => {
  const [small, medium, large] = [job('io', 1, 9), job('io', 2, 18), job('io', 3, 27)];
  t.strictSame(fillBudget([], [large, medium, small], 21), [small, medium]);
  t.strictSame(
    fillBudget([], [small, medium, large], 21, (one) => (one === large ? 10 : 1)),
    [large, small],
  );
  t.strictSame(fillBudget([large], [small], 1), [large]);
});
