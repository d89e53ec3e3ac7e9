/** Runs the partition tests of `examples/` as a user would. SHOAL_EXAMPLE_RUNS sets how often. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import type { reportJson } from '../../src/gameday/report.ts';
import { scratch, shoalArgv } from '../e2e/support/lab.ts';
import { run } from '../e2e/support/process.ts';
import { TestEngine } from '../support/engine.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { selectApps } from './catalog.ts';
import { importStandIn, listImages, listNeeds } from './images.ts';

const RUNS = Number(process.env['SHOAL_EXAMPLE_RUNS'] ?? 10);
const RUN_TIMEOUT_MS = 600_000;

if (!(RUNS >= 1)) throw new Error('SHOAL_EXAMPLE_RUNS must be a positive number');

interface Result extends ReturnType<typeof reportJson> {
  readonly exitCode: number | null;
  readonly junit: string;
  readonly html: string;
}

async function runExample(t: Test, name: string, engine: TestEngine): Promise<Result> {
  const dir = scratch(t);
  const [junit, html] = [join(dir, 'junit.xml'), join(dir, 'report.html')];
  const scenario = join(packageRoot(), 'examples', name, 'partitions.yaml');
  const startMs = performance.now();
  const { code, stdout, stderr } = await run(
    [...shoalArgv, 'gameday', scenario, '--json', '--junit', junit, '--html', html],
    // With the lab in an owned directory, an interrupted test removes it too.
    { env: { SHOAL_BUILDER: `unix://${engine.socket}`, TMPDIR: dir }, timeoutMs: RUN_TIMEOUT_MS },
  );
  t.comment(`${stderr}${name} took ${Math.round((performance.now() - startMs) / 1000)} s`);
  return {
    ...JSON.parse(stdout).scenarios[0],
    exitCode: code,
    junit: readFileSync(junit, 'utf8'),
    html: readFileSync(html, 'utf8'),
  };
}

function testExample(
  name: string,
  failures: readonly string[],
  check: (t: Test, result: Result) => void,
): void {
  const apps = selectApps([name]);
  t.test(name, { skip: skipUnless(...listNeeds(apps)) }, async (t) => {
    const engine = await TestEngine.up(t);
    for (const image of listImages(apps))
      await importStandIn([engine.socket], image, { isSelfContained: true });
    for (let i = 1; i <= RUNS; i++)
      await t.test(`run ${i}`, async (t) => {
        const result = await runExample(t, name, engine);
        const { exitCode, stoppedBy, verdicts, faults, audit, junit } = result;
        t.equal(stoppedBy, undefined);
        t.equal(exitCode, failures.length > 0 ? 1 : 0);
        t.strictSame(
          verdicts.filter(({ passed }) => !passed).map(({ assertion }) => assertion),
          failures,
        );
        t.match(junit, `failures="${failures.length}" errors="0"`);
        t.equal(audit?.inconclusive, undefined);
        for (const { fault } of faults)
          t.ok(fault.affected?.count, `${fault.text} dropped packets`);
        check(t, result);
      });
  });
}

testExample('etcd', [], (t, { faults, audit }) => {
  const topologies = faults.map(({ fault }) =>
    fault.seed === undefined ? fault.topology : 'random',
  );
  t.strictSame([...new Set(topologies)], ['isolate', 'majority', 'bridge', 'one-way', 'random']);
  t.ok(audit?.acknowledged, 'writes were acknowledged');
  t.ok(audit && audit.failed + audit.indeterminate, 'the clients noticed the partitions');
  t.strictSame(audit?.lost, []);
});

testExample(
  'redis-sentinel',
  ['writes.lost == 0'],
  (t, { faults, variables, audit, logs, junit, html }) => {
    const { fromMs, toMs } = faults[0]!;
    const { lost, acknowledged } = audit!;
    const isolated = variables
      .findLast(({ atMs }) => atMs <= fromMs)
      ?.value.replace('redis', 'redis.');
    const lostInPartition = lost.filter(({ atMs }) => atMs >= fromMs && atMs <= toMs);
    t.strictSame([...new Set(lostInPartition.map(({ place }) => place))], [`in ${isolated}`]);
    t.ok(lost.length < acknowledged, 'the final read found the other writes');
    for (const report of [junit, html])
      t.ok(report.includes(`value ${lostInPartition[0]?.value}, written in ${isolated}`));
    t.ok(
      logs.some(({ lines }) => lines.some(({ text }) => text.includes('+switch-master'))),
      'the logs show the failover',
    );
  },
);
