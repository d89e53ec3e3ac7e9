/** A `random` step expands to ordinary steps, and the printed scenario repeats them. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { parseDurationMs } from '../../src/base/duration.ts';
import { parseFault } from '../../src/faults/wire/syntax.ts';
import { expandInCompose, planCompose } from '../../src/gameday/compose-plan.ts';
import { generateSchedule, selectKinds } from '../../src/gameday/core/random-schedule.ts';
import { expandRandomSteps } from '../../src/gameday/random-steps.ts';
import { parseScenario, readScenario } from '../../src/gameday/scenario.ts';
import { evaluateRun } from '../../src/gameday/verdicts.ts';
import { fc } from '../support/properties.ts';
import { faultOf, recordingOf } from './recordings.ts';

const GROUPS = ['network', 'process', 'disk'];
const replicasOf = (count: number) => Array.from({ length: count }, (_, i) => `db.${i + 1}`);
const faultsOf = (steps: ReturnType<typeof generateSchedule>) =>
  steps.flatMap((step) => ('fault' in step ? step : []));

t.test('a schedule is valid, repeatable, as long as asked, and within its limit', async (t) => {
  const requests = fc.record({
    replicas: fc.integer({ min: 1, max: 40 }).map(replicasOf),
    kinds: fc.subarray([...GROUPS, 'crash', 'loss'], { minLength: 1 }).map(selectKinds),
    atMost: fc.integer({ min: 1, max: 16 }),
    forMs: fc.integer({ min: 8, max: 300 }).map((seconds) => seconds * 1000),
    seed: fc.nat(),
  });
  await fc.assert(
    fc.property(requests, (request) => {
      const steps = generateSchedule(request);
      const lengths = steps.map((one) => parseDurationMs('wait' in one ? one.wait : one.for) ?? 0);
      const faults = faultsOf(steps).map((one) => parseFault(one));
      return (
        JSON.stringify(steps) === JSON.stringify(generateSchedule(request)) &&
        lengths.reduce((a, b) => a + b) === request.forMs &&
        steps.every((one, i) => 'wait' in one === (i % 2 === 0)) &&
        faults.length > 0 &&
        faults.every(({ effect, between }) => {
          const hit = between?.sides[0]?.length ?? 0;
          const isChosen = request.kinds.some(({ name }) => name === effect.kind);
          return isChosen && hit > 0 && hit <= request.atMost;
        })
      );
    }),
  );
  const request = {
    replicas: replicasOf(3),
    kinds: selectKinds(GROUPS),
    atMost: 1,
    forMs: 200_000,
  };
  const [first, second] = [1, 2].map((seed) => faultsOf(generateSchedule({ ...request, seed })));
  t.strictNotSame(first, second);
  t.equal(
    new Set(first?.slice(0, 9).map(({ fault }) => fault.split(' ')[0])).size,
    9,
    'every kind comes up before one repeats',
  );
});

const expand = (step: object, count = 5, takesDiskFaults = true) =>
  expandRandomSteps(parseScenario({ compose: 'c', steps: [step] }, 'x', {}), () => ({
    replicas: replicasOf(count),
    takesDiskFaults,
  }));

t.test(
  'by default it disrupts a minority, with the kinds that can reach the service',
  async (t) => {
    for (const [count, keys, hasDisks, expected] of [
      [3, {}, true, [1, 9]],
      [4, {}, false, [1, 6]],
      [5, { kinds: 'process, loss' }, true, [2, 4]],
      [3, { 'at-most': 3, kinds: ['crash'] }, true, [3, 1]],
    ] as const) {
      const { steps } = expand({ random: 'db', for: '10m', seed: 1, ...keys }, count, hasDisks);
      const faults = steps.flatMap((step) => step.faults).map((one) => parseFault(one));
      const most = Math.max(...faults.map(({ between }) => between?.sides[0]?.length ?? 0));
      t.strictSame([most, new Set(faults.map(({ effect }) => effect.kind)).size], expected);
    }
  },
);

t.test('a generated fault that was not felt is a warning, unless none was felt', async (t) => {
  t.strictSame(
    expand({ random: 'db' })
      .steps.slice(0, 2)
      .map(({ isOptional }) => isOptional),
    [false, true],
  );
  const keys = { compose: 'c', steps: [{ wait: '1s' }], expect: ['faults.untested == 0'] };
  const scenario = parseScenario(keys, 'x', {});
  const some = { write: 1, read: 1, request: 1, command: 1 };
  const faultWith = (count: number, isOptional: boolean) => ({
    ...faultOf('x', count),
    isOptional,
    operations: { first: some, other: some },
  });
  for (const [faults, failed, warned] of [
    [[faultWith(0, true), faultWith(1, true)], 0, 1],
    [[faultWith(0, true), faultWith(0, true)], 3, 0],
    [[faultWith(0, true), faultWith(1, false)], 2, 0],
    [[faultWith(0, false), faultWith(1, true)], 2, 0],
  ] as const) {
    const recording = { ...recordingOf('x'), faults: [...faults] };
    const { verdicts, warnings } = evaluateRun({
      scenario,
      steps: [],
      recording,
      watchesTasks: true,
      isComplete: true,
    });
    t.strictSame(
      [verdicts.filter(({ passed }) => !passed).length, warnings.length],
      [failed, warned],
    );
  }
});

t.test('a schedule that cannot work is rejected, with a remedy', async (t) => {
  const cases: [object, RegExp, number?][] = [
    [{ random: 'db' }, /has just 2: .*'at-most: 1'/, 2],
    [{ random: 'db' }, /'db' has no running replica/, 0],
    [{ random: 'db', kinds: ['clock'] }, /no kind 'clock': use network, process, disk, partition/],
    [{ random: 'db', kinds: ['disk'] }, /disk faults need .* a named volume in db/],
    [{ random: 'db', for: '7s' }, /'for' must be a duration from 8000ms/],
    [{ random: 'db', seed: 'x' }, /'seed' must be an integer/],
    [{ random: 'db', fault: 'kill task:db.1' }, /cannot be combined with 'random'/],
    [{ random: 'db', checks: [{ run: 'x' }] }, /cannot be combined with 'random'/],
    [{ wait: '1s', kinds: 'disk' }, /needs 'random' in the same step/],
  ];
  for (const [step, message, count] of cases) t.throws(() => expand(step, count, false), message);
});

t.test('the printed scenario has the same steps as the one that ran', async (t) => {
  const dir = t.testdir({
    'compose.yml': `
      services:
        db: { image: host, command: sleep 9, volumes: ["data:/mnt"], deploy: { replicas: 5 } }
        agent: { image: host, command: sleep 9, deploy: { mode: global } }
      volumes: { data: }`,
    'first.yaml': `
      name: mixed
      compose: compose.yml
      variables: { mode: 0644, length: 1h, leader: { in: db, run: [dbctl, 1.10] } }
      writes: { in: db, run: "add {value} {mode}", read: { run: list } }
      steps:
        - { fault: "stop task:{leader}", checks: [{ in: db, run: "a: b # c" }] }
        - { random: db, for: "{length}", expect: [healed within 9s] }
        - { random: [agent], seed: 7 }`,
  });
  for (const overrides of [{}, { short: true }]) {
    const declared = readScenario(join(dir, 'first.yaml'), overrides);
    const { replay = '', ...ran } = expandInCompose(declared, declared.compose!);
    writeFileSync(join(dir, 'second.yaml'), replay);
    const repeated = readScenario(join(dir, 'second.yaml'), overrides);
    t.strictSame(repeated, ran);
    t.match(replay, /db were generated with 'seed: \d+'.\n.*agent were generated with 'seed: 7'/);
    t.match(replay, /\{ fault: .*task:agent\.node\d/);
    t.match(ran.steps[2], { faults: [{ fault: /task:db/ }], expect: [{ metric: 'healed' }] });
    t.doesNotThrow(() => planCompose(repeated, repeated.compose!, () => {}));
  }
});
