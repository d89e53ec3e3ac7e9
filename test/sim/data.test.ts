import t from 'tap';
import { DataGuard } from '../../src/features/volumes/storage/data-guard.ts';
import type { DataCheck } from '../../src/runtime/index.ts';
import { IS_SAMPLE, scaledToSample, seedCount } from '../support/seeds.ts';
import { runDataSeed } from './data/run.ts';

t.setTimeout(600_000);
// The commands of `shoal volume` print their results.
t.capture(console, 'log');
t.capture(console, 'error');

const SEEDS = 100;

t.test(
  'no task starts without the last write or beside another writer, and no replica is stuck',
  async (t) => {
    const sums: Record<string, number> = {};
    for (let seed = 1; seed <= seedCount(SEEDS); seed++) {
      const { failure, counts } = await runDataSeed(seed);
      if (failure !== undefined) t.fail(`seed ${seed}: ${failure}`);
      for (const [event, count] of Object.entries(counts)) sums[event] = (sums[event] ?? 0) + count;
    }
    t.ok(
      (sums['starts on data'] ?? 0) > scaledToSample(3 * SEEDS),
      `${sums['starts on data']} starts on data`,
    );
    // Some of these events are too rare for a sample of the seeds.
    if (IS_SAMPLE) return;
    const waits = ['node', 'missing', 'writer', 'superseded'].map((one) => `wait: ${one}`);
    const events = ['shared start', 'fresh start', 'start on another volume', 'volume rm'];
    for (const event of [...waits, ...events, 'volume move', 'volume pin'])
      t.ok(sums[event], `${event}: ${sums[event]} times`);
  },
);

t.test('the same holds without any label', async (t) => {
  for (let seed = 1; seed <= seedCount(SEEDS / 2); seed++)
    t.equal((await runDataSeed(seed, undefined, false)).failure, undefined, `seed ${seed}`);
});

const REGRESSIONS: Record<string, readonly number[]> = {
  'after a restore, a task waits for a namesake of the service that it shares with': [
    188, 398, 602, 191, 226, 400,
  ],
  'a replica that a snapshot has lost joins the data that the user has chosen since': [879],
  'a pinned replica keeps its own copy after the user has given others a different one': [579],
  'a snapshot that is older than the first start on a volume cannot notice its loss': [478],
  'a deployment warns of an unreachable host whose copy no pin names': [235, 606],
};

for (const [name, seeds] of Object.entries(REGRESSIONS))
  t.test(name, async (t) => {
    for (const seed of seeds) t.equal((await runDataSeed(seed)).failure, undefined, `seed ${seed}`);
  });

/** Each fault leaves one check of the node without its input. */
const FAULTS: Record<string, [(check: DataCheck) => DataCheck, RegExp]> = {
  claims: [
    (check) => ({
      ...check,
      use: {
        ...check.use,
        claims: check.use.claims?.map(({ name, runtime }) => ({
          name,
          runtime,
          generation: 1e6,
          isOpen: true,
        })),
      },
    }),
    /without the last write/,
  ],
  'other writers': [
    (check) => ({ ...check, use: { ...check.use, writes: [] } }),
    /beside another writer/,
  ],
};

for (const [name, [blind, expected]] of Object.entries(FAULTS))
  t.test(`detects a node that ignores ${name}`, async (t) => {
    const { check } = DataGuard.prototype;
    t.teardown(() => {
      DataGuard.prototype.check = check;
    });
    DataGuard.prototype.check = function (input) {
      return check.call(this, blind(input));
    };
    let found: string | undefined;
    for (let seed = 1; seed <= SEEDS && found === undefined; seed++)
      found = (await runDataSeed(seed)).failure;
    t.match(found, expected);
  });
