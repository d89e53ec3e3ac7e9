/** Compares the history checker with a naive one that follows Jepsen's definition, and reads only the export. */
import assert from 'node:assert/strict';
import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { formatJepsenHistory } from '../../src/gameday/core/jepsen-history.ts';
import { emptyRecording } from '../../src/gameday/core/recording.ts';
import { type Anomaly, checkHistory, type Operation } from '../../src/lab/api/index.ts';
import { compactHistory } from '../../src/lab/core/history.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { checkSetFull } from './jepsen-model.ts';
import { REPLICAS, type StoreSettings, simulateStore } from './simulated-store.ts';

const sorted = (values: readonly number[]) => values.toSorted((a, b) => a - b);

/** @returns The kinds of anomalies that the history has. */
function compare(operations: readonly Operation[], label: string): Anomaly['kind'][] {
  const history = compactHistory(operations);
  const jepsen = checkSetFull(formatJepsenHistory({ ...emptyRecording(), history }));
  // For Jepsen, the read that starts last decides.
  const primary = history.findLast(
    ({ kind, outcome }) => kind === 'read' && outcome === 'ok',
  )!.place;
  const { anomalies } = checkHistory(operations, { primary });
  const valuesOf = (wanted: Anomaly['kind']) =>
    sorted(anomalies.flatMap(({ kind, value }) => (kind === wanted ? value : [])));
  const isAcknowledged = (value: number) =>
    operations.some((one) => one.kind === 'write' && one.value === value && one.outcome === 'ok');
  assert.deepEqual(
    { lost: valuesOf('lost'), dirty: valuesOf('dirty'), duplicated: valuesOf('duplicated') },
    {
      lost: sorted(jepsen.lost.filter(isAcknowledged)),
      dirty: sorted(jepsen.lost.filter((value) => !isAcknowledged(value))),
      duplicated: sorted(jepsen.duplicated),
    },
    label,
  );
  // Jepsen lists stale values, and Shoal lists stale reads, each with one of those values.
  for (const value of valuesOf('stale')) assert.ok(jepsen.stale.includes(value), label);
  assert.equal(valuesOf('stale').length > 0, jepsen.stale.length > 0, label);
  const stalenessMs = Math.max(0, ...anomalies.map((one) => one.stalenessMs ?? 0));
  assert.ok(Math.abs(stalenessMs - jepsen.stableLatencyMs) < 1e-3, label);
  return anomalies.map(({ kind }) => kind);
}

/** @returns The kinds of anomalies in all of the histories. */
function compareMany(runs: number, generate: (prng: Prng) => Operation[]): string {
  const seeds = Array.from({ length: fuzzRuns(runs) }, (_, seed) => seed + 1);
  const kinds = seeds.flatMap((seed) => compare(generate(new Prng(seed)), `seed ${seed}`));
  return [...new Set(kinds)].sort().join(' ');
}

/** Each read returns a random choice of the values whose writes have started, some of them twice. */
function arbitraryHistory(prng: Prng): Operation[] {
  const outcomes = ['ok', 'ok', 'failed', 'unknown'] as const;
  const writes = Array.from({ length: 1 + prng.nextBelow(8) }, (_, value) => {
    const startMs = 100 * prng.nextFloat();
    const outcome = outcomes[value === 0 ? 0 : prng.nextBelow(outcomes.length)]!;
    const endMs = startMs + 20 * prng.nextFloat();
    return { kind: 'write', place: 'a', value, outcome, startMs, endMs } as const;
  });
  const share = prng.nextFloat();
  const reads = REPLICAS.flatMap((place) => {
    const own: Operation[] = [];
    for (let endMs = 0; own.length === 0 || own.at(-1)!.startMs < 120;) {
      const startMs = endMs + 40 * prng.nextFloat();
      endMs = startMs + 30 * prng.nextFloat();
      const values = writes
        .filter((write) => write.startMs < endMs && prng.chance(share))
        .flatMap(({ value }) => (prng.chance(0.02) ? [value, value] : value));
      const outcome = startMs < 120 ? outcomes[prng.nextBelow(outcomes.length)]! : 'ok';
      own.push({ kind: 'read', place, outcome, values, startMs, endMs });
    }
    return own;
  });
  return [...writes, ...reads];
}

t.test('both checkers agree on arbitrary histories', async (t) => {
  t.equal(compareMany(500, arbitraryHistory), 'dirty diverged duplicated lost reappeared stale');
});

const SAFE: StoreSettings = { waitsForMajority: true, readsLocally: false, retries: false };
const STORES: [string, Partial<StoreSettings>, string][] = [
  ['is linearizable', {}, ''],
  ['serves local reads', { readsLocally: true }, 'dirty stale'],
  ['repeats writes', { retries: true }, 'duplicated'],
  ['acknowledges early', { waitsForMajority: false, readsLocally: true }, 'dirty lost stale'],
];

for (const [name, settings, kinds] of STORES)
  t.test(`both checkers agree on a store that ${name}`, async (t) => {
    t.equal(
      compareMany(60, (prng) => simulateStore(prng, { ...SAFE, ...settings })),
      kinds,
    );
  });
