import { existsSync, readFileSync } from 'node:fs';
import t from 'tap';
import { estimateSeconds } from '../../scripts/schedule.mjs';
import {
  ALLOWED_SKIPS,
  CORE_LABS,
  hasSample,
  kindOf,
  listNeededReleases,
  listSuite,
  SHORT_LABS,
  STRUCTURAL_CHECKS,
  testFilesOf,
  toJobs,
} from '../../scripts/suites.mjs';
import { readCosts } from '../../scripts/test-costs.mjs';
import { RELEASES } from '../chaos/released.ts';

const cost = (seconds: number) => ({
  wallSeconds: seconds,
  cpuSeconds: seconds,
  source: 'measured',
});
const usual = listSuite('usual');

t.test('--all has every test file', async (t) => {
  t.strictSame(listSuite('all'), testFilesOf('test'));
});

t.test('--long runs exactly what npm test omits or samples', async (t) => {
  const complete = usual.filter((file) => !hasSample(file));
  t.strictSame([...complete, ...listSuite('long')].sort(), testFilesOf('test'));
});

t.test('the estimate for npm test is within seven minutes', async (t) => {
  t.ok(estimateSeconds(toJobs(usual, { isSample: true })) <= 420);
});

t.test('cost decides the tier of every kind of file', async (t) => {
  const isUsualAt = (file: string, seconds: number) =>
    listSuite('usual', readCosts().set(file, cost(seconds))).includes(file);
  for (const file of [
    'test/model/cron.test.ts',
    'test/api/roles.test.ts',
    'test/e2e/names.test.ts',
  ])
    t.strictSame([isUsualAt(file, 0.1), isUsualAt(file, 100)], [true, false], file);
  // The cost at which a file no longer fits falls as the suite grows.
  const tooMuch = [0.5, 1, 2, 4, 8].find(
    (seconds) => !isUsualAt('test/model/cron.test.ts', seconds),
  );
  t.ok(tooMuch !== undefined && tooMuch > 0.5, 'the budget has room for cheap files only');
  t.ok(
    isUsualAt('test/control/store/core/machine.test.ts', tooMuch ?? Infinity),
    'a test of a pure core may cost more',
  );
  t.equal(isUsualAt(SHORT_LABS.readme, 100), true, 'a short lab always runs');
  t.equal(isUsualAt('test/e2e/upgrade.test.ts', 0.1), false, 'no older release is built');
});

t.test('an unmeasured file is in npm test unless it is a lab', async (t) => {
  for (const file of ['test/api/roles.test.ts', 'test/e2e/names.test.ts']) {
    const costs = readCosts();
    costs.delete(file);
    t.equal(listSuite('usual', costs).includes(file), kindOf(file) !== 'lab', file);
  }
});

t.test('a sample of seeds has its own cost', async (t) => {
  const file = 'test/sim/raft.test.ts';
  const costs = new Map([
    [file, cost(50)],
    [`${file}#sample`, cost(10)],
  ]);
  t.equal(toJobs([file], { costs })[0]?.cpuSeconds, 50);
  t.equal(toJobs([file], { costs, isSample: true })[0]?.cpuSeconds, 10);
});

t.test('the lists name only what exists', async (t) => {
  for (const file of [...Object.values(SHORT_LABS), ...STRUCTURAL_CHECKS])
    t.ok(usual.includes(file), file);
  for (const file of CORE_LABS) t.ok(existsSync(file), file);
  for (const [file, reason] of Object.entries(ALLOWED_SKIPS))
    t.ok(readFileSync(file, 'utf8').includes(reason), reason);
});

t.test('the core labs upgrade from the newest release, and build no other', async (t) => {
  const released = readFileSync('docs/compatibility.md', 'utf8').matchAll(
    /^\| (\d+\.\d+) \| `\w+` \|/gm,
  );
  const newest = [...released].at(-1)?.[1];
  t.equal(RELEASES.at(-1), newest);
  t.strictSame(CORE_LABS.flatMap(listNeededReleases), [newest]);
  t.strictSame(listNeededReleases('test/e2e/upgrade-outdated.release.ts'), ['0.6']);
});
