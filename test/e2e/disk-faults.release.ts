import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t, { type Test } from 'tap';
import { commandLineOf, listPids } from '../../src/base/io/processes.ts';
import { skipWithoutBpf } from '../support/bpf.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { startScenario } from './support/compose-scenario.ts';
import { scratch } from './support/lab.ts';

const skip =
  skipUnless('engine', 'mkfs.ext4', '/dev/loop-control', '/dev/fuse') || skipWithoutBpf();

function writeCompose(t: Test, services: object): string {
  const path = join(scratch(t), 'compose.yml');
  mkdirSync(join(dirname(path), 'bound'));
  writeFileSync(path, JSON.stringify({ services, volumes: { a: {}, b: {} } }));
  return path;
}

function listLeftovers({ junit }: { junit: string }): string[] {
  const lines = [
    ...readFileSync('/proc/mounts', 'utf8').split('\n'),
    ...listPids().map((pid) => commandLineOf(pid).join(' ')),
  ];
  return lines.filter((line) => line.includes(dirname(junit)));
}

t.test("disk faults hit one container's volume, and no other storage", { skip }, async (t) => {
  const engine = await TestEngine.up(t);
  const idle = (...volumes: string[]) => ({
    image: TEST_IMAGE,
    command: ['sleep', '3600'],
    volumes,
  });
  const compose = writeCompose(t, {
    db: idle('a:/data'),
    neighbour: idle('b:/data'),
    bound: idle('./bound:/data'),
  });
  const append =
    'echo x | busybox dd of=/data/log bs=2 seek=$(busybox wc -l </data/log) conv=fsync';
  const check = (where: string, run: string, must = 'succeed') => ({
    in: where,
    run,
    must,
    timeout: '1m',
  });
  const during = (fault: string, ...checks: object[]) => ({
    fault,
    for: '3m',
    until: 'checked',
    checks,
  });
  const scenario = {
    compose,
    nodes: 1,
    setup: ['db', 'neighbour'].map((name) => ({ in: name, run: 'echo x >/data/log' })),
    steps: [
      during('disk-full task:db.1', check('db', append, 'fail'), check('neighbour', append)),
      during('disk-error service:db', check('db', append, 'fail'), check('neighbour', append)),
      during('disk-slow 100ms task:db.1', check('db', append), check('bound', 'echo >/data/log')),
      during('disk-error task:bound.1', check('bound', append)),
      { checks: [check('db', 'echo y 1<>/data/log')] },
      { fault: 'reboot @all', unsynced: 'drop', for: '30s' },
      { checks: [check('db', 'busybox cat /data/log')] },
    ],
    expect: ['safe', 'faults.missed == 1', 'faults.untested == 2'],
  };
  const run = startScenario(t, ['-'], JSON.stringify(scenario), {
    SHOAL_BUILDER: `unix://${engine.socket}`,
  });
  const { code, stderr, report } = await run.result();
  t.equal(code, 0, 'it passes', { stderr });
  t.match(report.checks.find(({ step }) => step === 0)?.output, 'No space left on device');
  t.match(report.checks.find(({ step }) => step === 1)?.output, 'Input/output error');
  t.equal(report.checks.at(-1)?.output, 'x\nx', 'only the synced writes are left');
  t.strictSame(
    report.warnings.filter((text) => text.includes('bound.1 keeps its data in the bind')).length,
    2,
    'neither the disk fault nor the power failure reached the bind mount',
  );
  t.strictSame([listLeftovers(run), run.labs()], [[], []]);
});

t.test(
  "another service's volume does not excuse data in a container's layer",
  { skip },
  async (t) => {
    const engine = await TestEngine.up(t);
    const logger = {
      image: TEST_IMAGE,
      command: ['sh', '-c', 'while :; do echo x >>/data/log; sleep 1; done'],
      volumes: ['a:/data'],
      deploy: { labels: { 'shoal.volumes': 'pinned' } },
    };
    const db = { image: TEST_IMAGE, command: ['sleep', '3600'] };
    const scenario = {
      compose: writeCompose(t, { db, logger }),
      nodes: 1,
      writes: { in: 'db', run: 'echo {value} >>/numbers', read: { run: 'busybox cat /numbers' } },
      steps: [
        { fault: 'disk-full service:logger', for: '15s' },
        { fault: 'reboot @all', unsynced: 'drop', for: '30s' },
      ],
    };
    const { stderr, report } = await startScenario(t, ['-'], JSON.stringify(scenario), {
      SHOAL_BUILDER: `unix://${engine.socket}`,
    }).result();
    t.equal(report.stoppedBy, undefined, 'the pinned replica returns', { stderr });
    t.equal(report.measurements['faults.untested'], 1);
    t.match(report.warnings.join(), "db.1 keeps its data in its container's own files");
  },
);

t.test('nothing is left of a run that is killed during a disk fault', { skip }, async (t) => {
  const command = ['sh', '-c', 'while :; do echo x >>/mnt/log; sync /mnt/log; done'];
  const compose = writeCompose(t, {
    db: { image: 'host', user: 'root', command, volumes: ['a:/mnt'] },
  });
  const marker = join(dirname(compose), 'started');
  const steps = [{ fault: 'disk-slow 10s task:db.1', for: '30m', run: `touch ${marker}` }];
  const run = startScenario(t, ['-'], JSON.stringify({ compose, nodes: 1, steps }));
  await until('the fault has started', 300_000, () => existsSync(marker));
  t.match(listLeftovers(run).join('\n'), 'fuse.shoal-disk');
  run.child.kill('SIGKILL');
  await until(
    'the lab is gone',
    300_000,
    () => run.labs().length + listLeftovers(run).length === 0,
  );
  t.notMatch(execFileSync('losetup', ['--all'], { encoding: 'utf8' }), dirname(run.junit));
});
