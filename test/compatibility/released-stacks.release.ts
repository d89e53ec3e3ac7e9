// @covers src/cli/compose src/cli/stack src/control/orchestrate src/agent/readiness
/** Stacks that were written for 0.5 and 0.6, with their outcomes. The lab starts on 0.5 and is upgraded first. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { FULL_VERSION } from '../../src/base/io/build-info.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { SUPPORTED_LEVEL } from '../../src/model/feature-level.ts';
import { Swarm } from '../../src/setup/swarm.ts';
import { readChanges } from '../../src/setup/upgrade.ts';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { curl } from '../e2e/support/https.ts';
import { scratch, shoalArgv, TestLab } from '../e2e/support/lab.ts';
import { run } from '../e2e/support/process.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

const skip =
  skipUnless('lab', 'docker', 'caddy', 'curl', 'busybox') ||
  (!hasReleasedSource('0.5') && 'needs the git history');
const WAIT = { timeoutMs: 180_000, pollMs: 1000 };
const OK = { code: 0 };

t.test('stacks of released versions', { skip, timeout: 3_000_000 }, async (t) => {
  const command = [process.execPath, join(buildReleased('0.5'), 'dist/main.js')];
  const lab = await TestLab.up(t, { nodes: 1, command });
  const { socket, dataDir } = lab.lab.node('node1');
  const client = new AgentClient(socket);
  const visitor = await lab.addHost(t, '10.213.0.200/24');
  const folder = scratch(t);
  const snapshot = join(folder, 'snapshot');

  const shoal = (...args: string[]) => lab.on('node1', ...shoalArgv, ...args);
  const lock = (name: string) => {
    writeFileSync(join(folder, name), '');
    return join(folder, name);
  };
  const deploy = (
    file: string,
    STACK: string,
    variables: Record<string, string> = {},
    cli = shoalArgv,
  ) => {
    const path = join(packageRoot(), 'test/compatibility/stacks', `${file}.yml`);
    const flag = cli[0] === 'docker' ? '--resolve-image=never' : '--wait';
    const env = {
      ...lab.lab.envOf('node1'),
      HOME: lab.dir,
      STACK,
      LOCK: lock(STACK),
      VERSION: '1',
      ...variables,
    };
    const argv = lab.lab.commandIn('node1', [...cli, 'stack', 'deploy', flag, '-c', path, STACK]);
    return run(argv, { env, timeoutMs: 900_000 });
  };
  const visit = (host: string) => curl(visitor, lab.address('node1'), `http://${host}/`);
  const untilServed = (host: string, body: string) =>
    until(`${host} serves ${body}`, WAIT, async () => (await visit(host)).body.trim() === body);
  const untilUpgraded = () =>
    until('the feature level has risen', WAIT, async () => {
      const status = await client.call('GET', '/shoal/v1/status').catch(() => undefined);
      return status?.featureLevel?.current === SUPPORTED_LEVEL;
    });
  const readOrder = (service: string) =>
    shoal('service', 'inspect', '-f', '{{.Spec.UpdateConfig.Order}}', service);

  await t.test('0.5: an existing site with a lock can be updated after the upgrade', async (t) => {
    t.has(await deploy('site', 'old', {}, command), OK);
    await shoal('snapshot', 'save', snapshot);
    t.match(
      (await readChanges(new Swarm(client), FULL_VERSION)).join('\n'),
      /old_web: .*\n.*'order: stop-first'/,
    );
    const tasks = await shoal('service', 'ps', '-q', 'old_web');
    await lab.lab.stopAgent('node1');
    await lab.lab.startAgent('node1');
    await untilUpgraded();
    t.has(await deploy('site', 'old'), OK);
    t.equal(await shoal('service', 'ps', '-q', 'old_web'), tasks, 'no task is replaced');
    t.has(await deploy('site', 'old', { VERSION: '2' }), OK);
    await untilServed('old.test', '2');
    t.has(await deploy('site', 'old', { VERSION: '3' }, ['docker']), OK);
    await untilServed('old.test', '3');
    t.equal(await readOrder('old_web'), 'stop-first');
  });

  await t.test(
    '0.6: a new site starts first, and the error for a lock names the fix',
    async (t) => {
      t.has(await deploy('site', 'new'), OK);
      t.match(await deploy('site', 'new', { VERSION: '2' }), {
        code: 1,
        stderr: /was rolled back: .*'order: stop-first'/,
      });
      await untilServed('new.test', '1');
      t.match(await lab.shoal('node1', 'service', 'update', '--force', 'new_web'), {
        code: 1,
        stderr: '--update-order stop-first',
      });
      t.has(await deploy('site', 'new', { VERSION: '3', LOCK: lock('other') }), OK);
      await untilServed('new.test', '3');
      await t.resolves(
        shoal('service', 'update', '--force', '--update-order', 'stop-first', 'new_web'),
      );
    },
  );

  await t.test(
    '0.6: shoal.allow-from restricts a host name, and pipes keep their columns',
    async (t) => {
      await shoal(
        'service',
        'update',
        '-d',
        '--label-add',
        'shoal.allow-from=192.0.2.0/24',
        'new_web',
      );
      await until(
        'the visitor is denied',
        WAIT,
        async () => (await visit('new.test')).status === 403,
      );
      t.match((await visit('new.test')).body, 'shoal.allow-from');
      t.match(await shoal('https', 'routes'), /^URL +SERVICE +CERTIFICATE +ACCESS +STATE\n/);
      t.match(await shoal('history', '--all', '--object', 'new_web'), / service_create by local /);
    },
  );

  await t.test('0.5: --wait outlasts a slow database', async (t) => {
    t.has(await deploy('slow-database', 'slow'), OK);
    await untilServed('node:8001', 'up');
  });

  await t.test('0.6: --wait fails for a broken service', async (t) => {
    t.match(await deploy('broken', 'broken'), {
      code: 1,
      stderr: /broken_app keeps failing.*\(3\)/,
    });
    await shoal('stack', 'rm', 'broken');
  });

  await t.test('0.5: an update may close an unused port', async (t) => {
    for (const VERSION of ['1', '2']) {
      t.has(await deploy('debug-port', 'debug', { VERSION }), OK);
      await untilServed('node:8002', VERSION);
    }
  });

  await t.test('0.5: two services share a pinned volume', async (t) => {
    t.has(await deploy('shared-volume', 'photos'), OK);
    await untilServed('node:8003', 'thumbnail');
  });

  await t.test('0.5: a pinned database can be reset, and can get a new volume', async (t) => {
    t.has(await deploy('database', 'staging'), OK);
    await shoal('stack', 'rm', '--detach=false', 'staging');
    rmSync(join(dataDir, 'host/volumes/staging_first'), { recursive: true });
    t.has(await deploy('database', 'staging', { VERSION: '2' }), OK);
    await untilServed('node:8004', '2');
    t.has(await deploy('database', 'staging', { VERSION: '3', VOLUME: 'second' }), OK);
    await untilServed('node:8004', '3');
  });

  await t.test('0.5: a restored snapshot keeps the update order', async (t) => {
    await shoal('snapshot', 'restore', snapshot, '--force');
    await until(
      'the site stops first',
      WAIT,
      async () => (await readOrder('old_web')) === 'stop-first',
    );
    t.notMatch(await shoal('stack', 'ls'), 'photos');
  });
});
