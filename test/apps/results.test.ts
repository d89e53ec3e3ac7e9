import t from 'tap';
import { selectApps } from './catalog.ts';
import {
  formatResults,
  listFailures,
  ORCHESTRATORS,
  type Orchestrator,
  type Result,
  STEPS,
} from './results.ts';

type Change = Partial<Result>;

const outage = (count: number) => ({ probes: { sent: 9, failed: count, longestOutage: count } });

/** A run that passes, apart from the change to one step, by default the drain. */
const runOn = (orchestrator: Orchestrator, change: Change): Result[] =>
  STEPS.map((step) => ({
    app: 'db',
    orchestrator,
    step,
    error: undefined,
    served: true,
    ...outage(0),
    ...(step === (change.step ?? 'drain') && change),
  }));

t.test('Shoal must pass, and do no worse than Docker Swarm', async (t) => {
  const cases: [docker: Change, shoal: Change, ...failures: string[]][] = [
    [{}, {}],
    [{ error: 'lost' }, {}],
    [{}, { error: 'lost' }, 'db, drain: lost'],
    [{ error: 'lost' }, { error: 'lost' }, 'db, drain: lost'],
    [{ served: false }, { served: false }],
    [{}, { served: false }, 'db, drain: unavailable, unlike on Docker Swarm'],
    [{}, outage(4)],
    [outage(3), outage(5)],
    [{}, outage(5), 'db, drain: 5 consecutive reads failed, and none on Docker Swarm'],
    [
      { step: 'deploy', error: 'typo' },
      {},
      'db, deploy: no reference, because Docker Swarm failed: typo',
    ],
  ];
  for (const [docker, shoal, ...failures] of cases) {
    const results = [...runOn('docker', docker), ...runOn('shoal', shoal)];
    t.strictSame(
      listFailures(results, [{ name: 'db', redundant: false }], ORCHESTRATORS),
      failures,
    );
  }
});

t.test('a single orchestrator is checked without a reference', async (t) => {
  for (const name of ORCHESTRATORS) {
    const results = runOn(name, { served: false }).slice(0, -1);
    t.strictSame(listFailures(results, [{ name: 'db', redundant: true }], [name]), [
      'db, drain: unavailable despite its redundancy',
      'db, host restart: not run',
    ]);
  }
});

t.test('the full restart is required of the applications that ask for it', async (t) => {
  const apps = [{ name: 'db', redundant: true, fullRestart: true }];
  t.strictSame(listFailures(runOn('shoal', {}), apps, ['shoal']), ['db, full restart: not run']);
});

t.test('the table has a row for each orchestrator', async (t) => {
  const docker = runOn('docker', { error: 'lost' }).slice(0, 2);
  const shoal = runOn('shoal', { served: false, ...outage(2) });
  t.strictSame(formatResults([...shoal, ...docker]).split('\n'), [
    'application  on      deploy  drain          good update  bad update  host restart',
    'db           docker  ok 0/9  FAILED         -            -           -',
    'db           shoal   ok 0/9  recovered 2/9  ok 0/9       ok 0/9      ok 0/9',
  ]);
});

t.test('each application is valid, and its updates change it', async (t) => {
  for (const { name, releases } of selectApps()) {
    t.strictNotSame(releases.good, releases.first, name);
    t.strictNotSame(releases.bad, releases.good, name);
  }
  t.throws(() => selectApps(['ectd']), /unknown application or group 'ectd'/);
});
