import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { AgentClient } from '../../src/cli/client/agent-client.ts';
import { CliError } from '../../src/cli/error.ts';
import { type RecordedWait, untilHealed } from '../../src/faults/watch/healing.ts';
import {
  evaluateAssertion,
  measureAssertion,
  parseAssertion,
} from '../../src/gameday/core/assertions.ts';
import { findHolder } from '../../src/gameday/holder.ts';
import { type Overrides, parseScenario, readScenario } from '../../src/gameday/scenario.ts';
import { expandSteps } from '../../src/gameday/step-spec.ts';
import { scratch } from '../e2e/support/lab.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';
import { recordingOf } from './recordings.ts';

const path = join(scratch(t), 'mine.yaml');

function read(text: string, overrides?: Overrides) {
  writeFileSync(path, text);
  return readScenario(path, overrides);
}

t.test('reads variables, and shortens a step in proportion', async (t) => {
  const text = `
variables: { who: a, time: 10s }
steps:
  - wait: 1m
  - for: "{time}"
    faults: [{ fault: "pause {who}", after: 10s }, { fault: "partition {node}", flap: 2s }]`;
  const { name, steps } = read(text, { short: true, variables: new Map([['who', '$&"']]) });
  t.equal(name, 'mine');
  t.equal(steps[0]?.waitMs, 200);
  t.strictSame(steps[1]?.faults, [
    { fault: 'pause $&"', after: '1000ms', for: '1000ms' },
    { fault: 'partition {node}', after: '0ms', for: '1000ms', flap: '200ms' },
  ]);
});

t.test('waits for the election of a holder, but not for an unknown address', async (t) => {
  const seen = [[], [], ['b']];
  const call = async () => ({
    nodes: ['a', 'b'].map((name) => ({ name, id: `id-${name}` })),
    addresses: [{ address: '192.0.2.10', holders: seen.shift() }],
  });
  const client = { call } as unknown as AgentClient;
  await t.rejects(findHolder(client, 'http://192.0.2.99/'), /no node holds 192.0.2.99/);
  t.equal(seen.length, 2, 'it has asked once');
  t.equal(await findHolder(client, 'http://192.0.2.10/'), 'id-b');
});

t.test('names the line and the remedy of a mistake', async (t) => {
  const step = 'steps:\n  - wait: 1s\n';
  for (const [text, message] of [
    ['', /must define steps/],
    ['name: x', /mine.yaml: 'steps' is missing/],
    [`${step}  - wait: 5`, /:3: steps\[1\].wait: a duration needs a unit, such as 5s/],
    [`${step}  - falt: pause a`, /:3: steps\[1\].falt: unknown key/],
    [`${step}  - fault: loss a-b`, /:3: steps\[1\]: loss needs a percentage/],
    [`${step}  - for: 3s`, /:3: steps\[1\].for: needs 'fault'/],
    [`${step}  - {}`, /a step needs/],
    [`${step}expect: [fast]`, /:3: expect\[0\]: 'fast' is not an assertion/],
    [`${step}expect: [speed > 1]`, /unknown metric 'speed': use healed/],
    [`${step}expect: [requests.success >= 0.99]`, /such as 99.9%/],
    [`${step}load: { url: web }`, /:3: load.url: 'web' is not an HTTP URL/],
  ] as const)
    t.throws(() => read(text), message);
});

t.test('any value is a scenario or refused', async () => {
  const value = fc.oneof(
    fc.jsonValue({ maxDepth: 1 }),
    fc.constantFrom('1s', 'pause a', '{x}', ['healed within 1s']),
    fc.array(fc.string()),
  );
  const some = (...keys: string[]) =>
    fc.dictionary(fc.constantFrom(...keys), value, { maxKeys: 2 });
  const file = fc.record(
    {
      steps: fc.array(some('fault', 'faults', 'for', 'wait', 'expect', 'plane'), { maxLength: 2 }),
      load: some('url', 'rate', 'timeout'),
      variables: some('x'),
    },
    { requiredKeys: ['steps'] },
  );
  await fc.assert(
    fc.property(file, fc.boolean(), (tree, short) => {
      try {
        parseScenario(tree, 'file', { short });
      } catch (error) {
        if (!(error instanceof CliError)) throw error;
      }
    }),
    { numRuns: fuzzRuns(500), seed: 1 },
  );
});

t.test('measures and judges a recording', async (t) => {
  const recording = recordingOf('timeout');
  for (const [assertion, measured, passed] of [
    ['requests.total == 900', '900', true],
    ['requests.failed<51', '51', false],
    ['requests.success >= 99.9 %', '94.33%', false],
    ['requests.outage <= 1s', '985ms', true],
    ['requests.p50 > 5ms', '5ms', false],
    ['requests.p99 <= 50ms', '50ms', true],
    ['healed within 500ms', '500ms', true],
    ['nodes.down == 0', '1', false],
    ['writes.failed == 0', 'not measured', false],
  ] as const)
    t.strictSame(
      evaluateAssertion(parseAssertion(assertion), measureAssertion(recording), recording.steps),
      {
        assertion,
        measured,
        passed,
      },
    );
  t.has(
    measureAssertion(recording, recording.steps[1]),
    { 'requests.failed': 1, 'nodes.down': 0 },
    'of one step',
  );
});

t.test('an assertion about p99 of a few writes fails by the slowest', async (t) => {
  const writes = Array.from({ length: 16 }, (_, i) => ({
    atMs: i,
    tookMs: i === 3 ? 1200 : 20,
    node: '',
  }));
  t.has(
    evaluateAssertion(
      parseAssertion('writes.p99 < 1s'),
      measureAssertion({ ...recordingOf(''), writes }),
      [],
    ),
    {
      measured: '1.2s',
      passed: false,
    },
  );
});

t.test('the time until a swarm has healed is accounted to its reasons', async (t) => {
  let nowMs = 1000;
  const check = (slow: string, ...rounds: [tookMs: number, problem?: string][]) => ({
    slow,
    run: async () => {
      const [tookMs, problem] = rounds.shift() ?? [10];
      nowMs += tookMs;
      return problem;
    },
  });
  const waits: RecordedWait[] = [];
  await untilHealed(
    [
      check('slow nodes', [50, 'down'], [50, 'down'], [5000]),
      check('slow write', [90, 'no leader']),
    ],
    waits,
    {
      now: () => nowMs,
      sleep: async (ms) => {
        nowMs += ms;
      },
      onProblem: () => {},
    },
  );
  t.strictSame(waits, [
    { fromMs: 1000, toMs: 1500, text: 'down' },
    { fromMs: 1500, toMs: 6500, text: 'slow nodes' },
    { fromMs: 6500, toMs: 6790, text: 'no leader' },
  ]);
});

t.test('checks the nodes of a fault before the run, but not its services or holder', async (t) => {
  const node = { id: 'a', name: 'a', address: '192.0.2.1', labels: {} };
  const nodes = [{ ...node, role: 'leader', isReady: true, isSelf: true }] as const;
  const expand = (fault: string) => expandSteps(read(`steps:\n  - fault: "${fault}"`), nodes);
  t.equal(expand('delay 1s service:web-service:db').length, 1);
  t.equal(expand('reboot {holder}').length, 1);
  t.throws(() => expand('reboot b'), /unknown node 'b'/);
});
