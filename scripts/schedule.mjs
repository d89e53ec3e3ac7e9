// Decides when each test file starts.
import { cpus } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { kindOf } from './suites.mjs';

/** More labs side by side would slow each other until their timeouts expire. */
const JOBS = 3;
/** These start a file only while processors are idle. */
const SPARE_JOBS = 2;
const IDLE_SAMPLE_MS = 200;
const IDLE_PROCESSORS_MIN = 0.3;
/** These have a floor for throughput or a limit for each request, which other labs would break. */
const ALONE = ['test/e2e/interop.test.ts', 'test/e2e/chaos-life.test.ts'];

async function idleProcessors() {
  const idleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  const [beforeMs, startMs] = [idleMs(), performance.now()];
  await delay(IDLE_SAMPLE_MS);
  return (idleMs() - beforeMs) / (performance.now() - startMs);
}

/**
 * Files that wait for processes and timers start first; those that only compute fill their pauses.
 *
 * @param {readonly string[]} files
 * @param {number | undefined} jobs A fixed number of files at a time.
 * @param {(file: string) => Promise<void>} run
 */
export async function schedule(files, jobs, run) {
  const waiting = new Set(files);
  /** @param {ReturnType<typeof kindOf>[]} kinds @param {boolean} isSpare */
  const work = async (kinds, isSpare) => {
    for (const file of kinds.flatMap((kind) => files.filter((each) => kindOf(each) === kind))) {
      while (isSpare && waiting.has(file) && (await idleProcessors()) < IDLE_PROCESSORS_MIN);
      if (waiting.delete(file)) await run(file);
    }
  };
  for (const file of ALONE) if (waiting.delete(file)) await run(file);
  await Promise.all([
    ...Array.from({ length: jobs ?? JOBS }, () => work(['lab', 'io', 'simulation', 'pure'], false)),
    ...Array.from({ length: jobs === undefined ? SPARE_JOBS : 0 }, () =>
      work(['simulation', 'pure', 'io'], true),
    ),
  ]);
}
