/** A site loses its link at the moment when an update stops its only task. */
import { chmodSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { endTasks } from '../../src/lab/agent.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const skip = skipUnless('lab', 'docker', 'curl');
const WAIT_MS = 120_000;
/** It takes a while to stop. Meanwhile it refuses connections, and announces that in a file. */
const SERVER = `const { VERSION, MARKER } = process.env;
if (VERSION === 'broken') process.exit(3);
process.on('SIGTERM', () => { server.close(); fs.writeFileSync(MARKER, ''); setTimeout(process.exit, 3000); });
const { address } = Object.values(os.networkInterfaces()).flat().find((one) => one.address.startsWith('10.9.'));
const server = http.createServer((q, s) => s.end(VERSION + ' ' + address)).listen(80)`;

t.test('a node finishes a switchover without a manager', { skip, timeout: 600_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 });
  const dir = scratch(t);
  chmodSync(dir, 0o777);
  const marker = join(dir, 'stopping');
  const docker = (...args: readonly string[]) => lab.dockerMust('node1', ...args);
  const untilServed = (version: string) =>
    until(`the site serves ${version}`, WAIT_MS, async () => {
      const curl = ['curl', '-sm2', '--noproxy', '*', '127.0.0.1:8080'];
      const { stdout } = await run(lab.lab.commandIn('node2', curl));
      return stdout.startsWith(version) && stdout;
    });
  const inspect = (format: string) => docker('service', 'inspect', '-f', format, 'till');
  const healUntil = async (state: string) => {
    await lab.lab.heal();
    await until(
      `the update is ${state}`,
      WAIT_MS,
      async () => (await inspect('{{.UpdateStatus.State}}')).trim() === state,
    );
  };
  const updateAndCut = async (version: string) => {
    rmSync(marker, { force: true });
    await docker('service', 'update', '-d', '--env-add', `VERSION=${version}`, 'till');
    await until('the old task is stopping', { timeoutMs: WAIT_MS, pollMs: 50 }, async () =>
      existsSync(marker),
    );
    await lab.lab.partition(['node1', 'node2']);
  };
  const listRunning = async () =>
    (await docker('service', 'ps', '-q', '-f', 'desired-state=running', 'till')).trim().split('\n');

  await docker('network', 'create', '--driver', 'overlay', '--subnet', '10.9.0.0/24', 'shop');
  await docker(
    ...['service', 'create', '--quiet', '--name', 'till', '--network', 'shop', '-p', '8080:80'],
    ...['--constraint', 'node.hostname==node2', '--update-failure-action', 'rollback'],
    ...['--label', 'shoal.volumes=pinned', '--mount', 'source=sales,target=/sales'],
    ...[
      '--env',
      'VERSION=v1',
      '--env',
      `MARKER=${marker}`,
      '--user=root',
      'host',
      process.execPath,
      '-e',
      SERVER,
    ],
  );
  const first = await untilServed('v1');

  await t.test('a broken version is rolled back', async (t) => {
    await updateAndCut('broken');
    t.equal(await untilServed('v1'), first, 'with the pinned address');
    await healUntil('rollback_completed');
    t.match(await inspect('{{.Spec.TaskTemplate.ContainerSpec.Env}}'), /VERSION=v1/);
    t.equal((await listRunning()).length, 1);
    t.equal(await untilServed('v1'), first);
  });

  await t.test('a working version starts, also after a power failure', async (t) => {
    await updateAndCut('v2');
    await lab.lab.stopAgent('node2', 'SIGKILL');
    await endTasks(lab.lab.node('node2').dataDir);
    await lab.lab.startAgent('node2');
    const second = await untilServed('v2');
    t.equal(second, first.replace('v1', 'v2'), 'with the pinned address');
    await healUntil('completed');
    t.equal((await listRunning()).length, 1);
    t.equal(await untilServed('v2'), second);
  });
});
