import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipWithoutBpf } from '../support/bpf.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { startScenario } from './support/compose-scenario.ts';
import { scratch } from './support/lab.ts';

const skip = skipUnless('lab') || skipWithoutBpf();

/** Runs until `/mnt/exit` has an exit code. */
const serviceOf = (deploy: object = {}) => ({
  image: 'host',
  user: 'root',
  command: [
    'sh',
    '-c',
    'until [ -s /mnt/exit ]; do sleep 1; done; echo bye; exit $$(cat /mnt/exit)',
  ],
  tmpfs: ['/mnt'],
  deploy: { update_config: { monitor: '1s' }, restart_policy: { delay: '1s' }, ...deploy },
});

t.test('of all the ways in which a task ends, only a crash is unsafe', { skip }, async (t) => {
  const compose = join(scratch(t), 'compose.yml');
  const once = {
    restart_policy: { condition: 'none' },
    placement: { constraints: ['node.role==manager'] },
  };
  const services = {
    web: serviceOf({ replicas: 4 }),
    global: serviceOf({ mode: 'global' }),
    removed: serviceOf(),
    idle: serviceOf(),
    once: serviceOf(once),
    frail: serviceOf(once),
    job: { image: 'host', command: ['true'], deploy: { mode: 'replicated-job' } },
  };
  writeFileSync(compose, JSON.stringify({ services }));
  const exit = (name: string, code: number) => ({ in: name, run: `echo ${code} >/mnt/exit` });
  const scenario = {
    compose,
    nodes: 2,
    load: { in: 'web', run: 'true', rate: 4 },
    steps: [
      { checks: [exit('once', 0), exit('frail', 3)] },
      {
        checks: [{ run: 'shoal service ps app_frail | grep Failed', within: '1m', timeout: '30s' }],
      },
      { run: 'shoal service scale app_web=3 app_idle=0' },
      { run: 'shoal service update --force app_web' },
      { run: 'shoal service rm app_removed' },
      { fault: 'kill task:web.1', for: '5s' },
      { fault: 'crash task:web.2', for: '5s' },
      { fault: 'reboot node2', for: '5s' },
    ],
    expect: 'safe',
  };
  const { code, stderr, report } = await startScenario(t, ['-'], JSON.stringify(scenario)).result();
  t.strictSame([code, report.stoppedBy], [1, undefined], 'it fails', { stderr });
  t.strictSame(
    report.verdicts.flatMap(({ passed, reason }) => (passed ? [] : reason)),
    ['frail.1 is not restarted (exit code 3)', 'frail.1 ended (exit code 3): bye'],
  );
  const causesOf = (name: string) =>
    report.exits.flatMap(({ task, cause }) => (task === name ? `${cause}` : [])).join('; ');
  t.match(causesOf('web.1'), /^run shoal service update .*; kill /);
  t.match(causesOf('web.2'), /; crash /);
  t.match(causesOf('global.node2'), /^reboot /);
  t.equal(causesOf('once.1'), 'its completion');
});
