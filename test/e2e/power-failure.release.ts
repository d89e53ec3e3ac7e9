import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { skipWithoutBpf } from '../support/bpf.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { startScenario } from './support/compose-scenario.ts';
import { scratch } from './support/lab.ts';

const skip = skipUnless('engine', 'mkfs.ext4', '/dev/loop-control') || skipWithoutBpf();

t.test(
  "a power failure keeps only the synced files of a container's volume",
  { skip },
  async (t) => {
    const engine = await TestEngine.up(t);
    const compose = join(scratch(t), 'compose.yml');
    const db = { image: TEST_IMAGE, command: ['sleep', '3600'], volumes: ['data:/data'] };
    writeFileSync(compose, JSON.stringify({ services: { db }, volumes: { data: {} } }));
    const check = (run: string) => ({ checks: [{ in: 'db', run, timeout: '1m' }] });
    const scenario = {
      compose,
      nodes: 1,
      setup: [{ in: 'db', run: 'echo old >/data/cached' }],
      steps: [
        check('echo new | busybox dd of=/data/synced conv=fsync; echo new 1<>/data/cached'),
        { fault: 'reboot @all', unsynced: 'drop', for: '30s' },
        check('busybox cat /data/synced /data/cached'),
      ],
    };
    const run = startScenario(t, ['-'], JSON.stringify(scenario), {
      SHOAL_BUILDER: `unix://${engine.socket}`,
    });
    const { code, stderr, report } = await run.result();
    t.equal(code, 0, 'it passes', { stderr });
    t.equal(report.checks.at(-1)?.output, 'new\nold');
    t.match(stderr, 'reboot node1 (power failure)');
    t.notOk(
      readFileSync('/proc/mounts', 'utf8').includes(dirname(run.junit)),
      'no disk stays mounted',
    );
    t.strictSame(run.labs(), []);
  },
);

t.test('the step after a reboot never runs in the lost container', { skip }, async (t) => {
  const engine = await TestEngine.up(t);
  const compose = join(scratch(t), 'compose.yml');
  // The delay doubles with each task that ends early.
  const deploy = { restart_policy: { delay: '100ms' } };
  const db = { image: TEST_IMAGE, command: ['sleep', '3600'], deploy };
  writeFileSync(compose, JSON.stringify({ services: { db } }));
  // The node reports the loss shortly after it reconnects, so a single reboot may not expose a wait that ends early.
  const round = [{ fault: 'reboot @all', for: '4s' }, { checks: [{ in: 'db', run: 'true' }] }];
  const scenario = { compose, nodes: 1, steps: Array.from({ length: 6 }, () => round).flat() };
  const run = startScenario(t, ['-'], JSON.stringify(scenario), {
    SHOAL_BUILDER: `unix://${engine.socket}`,
  });
  const { code, stderr, report } = await run.result();
  t.equal(code, 0, 'it passes', { stderr });
  t.strictSame(
    report.checks.map(({ attempts }) => attempts),
    Array(6).fill(1),
  );
});
