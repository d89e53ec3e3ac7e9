import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { shoalArgv, TestLab } from './support/lab.ts';
import { start } from './support/process.ts';

const skip = skipUnless('engine', 'ping');

t.test('nodes with container engines', { skip, timeout: 240_000 }, async (t) => {
  const engines = await Promise.all([TestEngine.up(t), TestEngine.up(t)]);
  const lab = await TestLab.up(t, { nodes: 3, managers: 2 }, (index) => [
    '--engine-socket',
    engines[index]?.socket ?? 'none',
  ]);
  const on = (node: string, ...args: string[]) => lab.dockerMust(node, ...args);
  await lab.createNetwork('mesh');

  await t.test('logs, exec, inspect and top work through another node', async (t) => {
    const script = 'echo from $NODE; echo oops >&2; exec sleep 1000';
    await on(
      'node1',
      ...['service', 'create', '-d', '--no-resolve-image', '--name', 'web', '--network', 'mesh'],
      ...['--constraint', 'node.hostname==node2', '--env', 'NODE={{.Node.Hostname}}'],
      ...[TEST_IMAGE, 'sh', '-c', script],
    );
    const id = await until('the task runs', 30_000, async () => {
      const ps = ['service', 'ps', 'web', '--filter', 'desired-state=running', '--no-trunc', '-q'];
      const task = await on('node1', ...ps);
      const state = ['inspect', '--type', 'task', task, '-f', '{{.Status.State}}'];
      return task !== '' && (await lab.docker('node1', ...state)).stdout.trim() === 'running'
        ? task
        : undefined;
    });
    const name = `web.1.${id}`;
    for (const node of ['node1', 'node2']) {
      t.match(await on(node, 'logs', name), /^from node2$/m, `logs at ${node}`);
      const exec = ['exec', name, 'sh', '-c', 'echo $NODE; echo err >&2; exit 4'];
      t.match(await lab.docker(node, ...exec), { code: 4, stdout: 'node2\n', stderr: 'err\n' });
      const typed = ['exec', '-i', name, 'cat'];
      t.equal((await lab.dockerWith('typed\n', node, ...typed)).stdout, 'typed\n', node);
      const [inspected] = JSON.parse(await on(node, 'inspect', name));
      t.equal(inspected.Config.Labels['com.docker.swarm.task.id'], id);
      t.match(inspected.NetworkSettings.Networks.mesh?.IPAddress, /^10\.\d+\.\d+\.\d+$/, node);
      t.match(await on(node, 'top', name), /sleep 1000/);
    }
    const names = ['ps', '--format', '{{.Names}}'];
    t.equal(await on('node2', ...names), name);
    t.equal(await on('node1', ...names), '', 'docker ps lists only local containers');
  });

  await t.test('service exec and port-forward reach a container on another node', async (t) => {
    const shoal = (...args: string[]) =>
      start(t, [...shoalArgv, ...args], { env: lab.lab.envOf('node1') });
    const script =
      'trap "exit 7" TERM; echo $NODE $A $PWD; echo hi | busybox nc -l -p 7000; sleep 99 & wait';
    const exec = shoal('service', 'exec', '-e', 'A=b', '-w', '/bin', 'web', 'sh', '-c', script);
    await until('the command runs', 30_000, () => exec.output().includes('node2 b /bin'));
    const forward = shoal('port-forward', 'web', ':7000');
    const port = await until(
      'it listens',
      30_000,
      () => /127\.0\.0\.1:(\d+)/.exec(forward.output())?.[1],
    );
    t.equal(await text(connect(Number(port), '127.0.0.1')), 'hi\n');
    t.equal((await exec.stop('SIGTERM')).code, 7);
  });

  await t.test('restart, pause, stop and kill work through a manager', async (t) => {
    const stateOf = (name: string) =>
      on('node1', 'inspect', '-f', '{{.State.Status}} {{.State.Pid}}', name);
    const tasksOf = (service: string) =>
      on('node1', 'service', 'ps', service, '--no-trunc', '--format', '{{.ID}} {{.CurrentState}}');
    const untilRuns = (service: string, other = '') =>
      until(`a new task of ${service} runs`, 30_000, async () => {
        const name = `${service}.1.${/^(\w+) Running/m.exec(await tasksOf(service))?.[1] ?? ''}`;
        return !name.endsWith('.') && name !== other && name;
      });
    for (const [service, image, node] of [
      ['far', TEST_IMAGE, 'node2'],
      ['own', 'host', 'node3'],
    ] as const) {
      await on(
        'node1',
        ...[
          'service',
          'create',
          '-d',
          '--no-resolve-image',
          '--name',
          service,
          '--network',
          'mesh',
        ],
        ...[
          '--constraint',
          `node.hostname==${node}`,
          '--restart-delay',
          '0s',
          '--stop-signal',
          'KILL',
        ],
        ...[image, 'sleep', '1000'],
      );
      const name = await untilRuns(service);
      const before = await stateOf(name);
      await on('node1', 'restart', name);
      t.match(await stateOf(name), /^running/);
      t.not(await stateOf(name), before, 'it has a new process');
      t.match(
        await on('node1', 'exec', name, 'ping', '-c1', '-W5', 'tasks.web'),
        /1 (packets )?received/,
      );
      t.match(await tasksOf(service), /^\w+ Running[^\n]*$/, 'the task is not replaced');
      t.match(await lab.docker('node1', 'kill', '-s', 'NOPE', name), {
        code: 1,
        stderr: /signal/i,
      });
      if (image === 'host') {
        t.match(await lab.docker('node1', 'pause', name), {
          code: 1,
          stderr: /do not support pause/,
        });
      } else {
        t.match(
          await lab.docker('node3', 'kill', name),
          { code: 1, stderr: /No such container/ },
          'a worker',
        );
        await on('node1', 'pause', name);
        t.match(await stateOf(name), /^paused/);
        await on('node1', 'unpause', name);
        t.match(await stateOf(name), /^running/);
      }
      await on('node1', 'stop', '-t', '0', name);
      t.equal(await on('node1', 'wait', name), '137');
      const second = await untilRuns(service, name);
      await on('node1', 'kill', second);
      await untilRuns(service, second);
      await on('node1', 'rm', second);
      t.match(await lab.docker('node1', 'logs', second), { code: 1, stderr: /No such container/ });
      await on('node1', 'service', 'rm', service);
    }
  });

  await t.test('containers of users reach each other on an overlay', async (t) => {
    const run = ['run', '-d', '--network', 'mesh'];
    await on('node1', ...run, '--name', 'c1', '--network-alias', 'alias1', TEST_IMAGE);
    await on('node2', ...run, '--name', 'c2', TEST_IMAGE);
    const ping = ['ping', '-c1', '-W5'];
    t.match(await on('node2', 'exec', 'c2', ...ping, 'alias1'), /1 packets received/);
    t.match(await on('node1', 'exec', 'c1', ...ping, 'c2'), /1 packets received/);
    t.match(await on('node1', 'exec', 'c1', ...ping, 'tasks.web'), /1 packets received/);
    await on('node2', 'rm', '-f', 'c2');
    await until('its name no longer resolves', 5_000, async () => {
      const { code } = await lab.docker('node1', 'exec', 'c1', 'nslookup', 'c2');
      return code !== 0;
    });
    await on('node1', 'rm', '-f', 'c1');
    await on('node1', 'service', 'rm', 'web');
    await until('all containers are removed', 20_000, () =>
      engines.every((engine) => engine.docker('ps', '-aq') === ''),
    );
  });
});
