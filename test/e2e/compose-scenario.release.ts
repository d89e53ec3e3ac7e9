import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipWithoutBpf } from '../support/bpf.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { LOSSY_STORE, startScenario } from './support/compose-scenario.ts';
import { scratch } from './support/lab.ts';

const WAIT_MS = 180_000;
const skip = skipUnless('lab', 'python3', 'curl') || skipWithoutBpf();
const compose = join(LOSSY_STORE, 'compose.yml');

t.test(
  'a correct application passes, and commands reach partitioned nodes',
  { skip },
  async (t) => {
    const reach = { in: 'web', run: 'curl -fsS db:8000' };
    const scenario = {
      compose,
      nodes: 2,
      load: { 'network-of': 'web', run: ['curl', '-fsS', '--noproxy', '*', 'db:8000'], rate: 2 },
      writes: { in: 'web', run: 'curl -fsS -d {value} localhost:8000', read: reach },
      steps: [
        { checks: [{ ...reach, within: '1m' }] },
        {
          fault: 'partition node1-node2',
          until: 'checked',
          checks: [
            { ...reach, must: 'fail', timeout: '3s' },
            { in: 'db.1', run: 'curl -fsS localhost:8000' },
          ],
          expect: ['requests.failed > 0', 'writes.failed > 0', 'faults.missed == 0'],
        },
        {
          fault: 'pause task:web.1',
          until: 'checked',
          checks: [
            { in: 'web', run: 'curl -fsS -d 1 localhost:8000', must: 'fail', timeout: '2s' },
          ],
        },
        { fault: 'kill task:web.1', for: '1s' },
        { checks: [reach] },
      ],
    };
    const { code, stderr, report } = await startScenario(
      t,
      ['-'],
      JSON.stringify(scenario),
    ).result();
    t.equal(code, 0, 'it passes', { stderr });
    t.strictSame([report.measurements['writes.lost'], report.logs, report.warnings], [0, [], []]);
  },
);

for (const [signal, after, code] of [
  ['SIGINT', 'starting a 1-node lab', 130],
  ['SIGINT', 'deploying', 130],
  ['SIGTERM', 'check passed', 143],
  ['SIGKILL', 'check passed', undefined],
] as const)
  t.test(`${signal} after '${after}' leaves no lab`, { skip }, async (t) => {
    const checks = ['true', 'sleep 999'].map((run) => ({ in: 'db', run, timeout: '1h' }));
    const steps = [{ fault: 'partition service:db', for: '1h', checks }];
    const run = startScenario(t, ['-'], JSON.stringify({ compose, nodes: 1, steps }));
    await until(after, { timeoutMs: WAIT_MS, explain: () => run.output() }, () =>
      run.output().includes(after),
    );
    await until('an agent is started', WAIT_MS, run.hasAgent);
    t.equal(run.labs().length, 1);
    run.child.kill(signal);
    if (code === undefined)
      return void (await until('the lab is gone', WAIT_MS, () => run.labs().length === 0));
    const result = await run.result();
    t.hasStrict(result, { code, report: { passed: false, stoppedBy: `interrupted by ${signal}` } });
    t.equal(result.report.checks.length, after === 'check passed' ? 1 : 0);
    t.match(readFileSync(run.junit, 'utf8'), signal);
    t.strictSame(run.labs(), []);
  });

t.test('a failed deployment is reported with its logs', { skip }, async (t) => {
  const compose = join(scratch(t), 'compose.yml');
  const db = {
    image: 'host',
    user: 'root',
    command: ['sh', '-c', 'echo bad configuration; exit 3'],
  };
  writeFileSync(compose, JSON.stringify({ services: { db } }));
  const run = startScenario(
    t,
    ['-'],
    JSON.stringify({ compose, nodes: 1, steps: [{ wait: '1s' }] }),
  );
  const { code, report } = await run.result();
  t.equal(code, 1);
  t.match(report.stoppedBy, /not deployed/);
  t.ok(report.logs.some(({ lines }) => lines[0]?.text === 'bad configuration'));
  t.strictSame(run.labs(), []);
});
