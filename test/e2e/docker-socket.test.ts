import { statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { findRunDir } from '../../src/base/io/run-directory.ts';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { TestEngine } from '../support/engine.ts';
import { importImage, TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { must, run } from './support/process.ts';

const skip = skipUnless('engine', 'curl');
const WAIT_MS = 60_000;
const TRAEFIK_IMAGE = 'shoal-test/traefik:3';

/** Traefik's manual has this stack. */
const STACK = `
services:
  traefik:
    image: ${TRAEFIK_IMAGE}
    command:
      - --providers.swarm.endpoint=unix:///var/run/docker.sock
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.refreshseconds=1
      - --entrypoints.web.address=:80
    ports: ["80:80"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    deploy:
      placement: {constraints: [node.role == manager]}
  app:
    image: ${TEST_IMAGE}
    command: [sh, -c, "echo $$WORD > /tmp/index.html; exec httpd -f -h /tmp"]
    environment: {WORD: first}
    stop_signal: SIGKILL
    deploy:
      labels:
        - shoal.drain=0
        - traefik.enable=true
        - traefik.http.routers.app.rule=Host(\`app.example\`)
        - traefik.http.services.app.loadbalancer.server.port=80
`;

/** Returns the status of a request on a task's view of a socket. */
async function askThrough(pid: number, path: string, ...request: string[]): Promise<string> {
  const curl = ['curl', '-s', '-m5', '-o/dev/null', '-w%{http_code}', '--unix-socket'];
  return (await run([...curl, `/proc/${pid}/root${path}`, ...request])).stdout;
}

t.test("tasks that mount Docker's socket", { skip, timeout: 300_000 }, async (t) => {
  const engine = await TestEngine.up(t);
  const extraFlags = ['--engine-socket', engine.socket, '--socket-group', 'daemon'];
  const lab = await TestLab.up(t, { nodes: 1, managers: 1 }, () => extraFlags);
  const docker = (...args: string[]) => lab.dockerMust('node1', ...args);
  const { socket, address } = lab.lab.node('node1');
  const dir = scratch(t);
  const restartAgent = async (signal: 'SIGTERM' | 'SIGKILL') => {
    await lab.lab.stopAgent('node1', signal);
    await lab.lab.startAgent('node1', { extraFlags });
  };
  const pidOf = (service: string) =>
    until(`${service} runs`, WAIT_MS, async () => {
      const tasks = (await lab.call(
        'node1',
        'GET',
        `/tasks?filters={"service":["${service}"]}`,
      )) as {
        readonly Status: { State: string; Err?: string; ContainerStatus?: { PID: number } };
      }[];
      const [{ Status: status } = { Status: undefined }, ...others] = tasks;
      if (others.length > 0) throw new Error(`${service} was replaced: ${JSON.stringify(tasks)}`);
      return status?.State === 'running' && status.ContainerStatus?.PID;
    });

  await t.test('keep the API of each new agent', async (t) => {
    // In images `/var/run` is an absolute link, which must be followed inside the container.
    const image = 'shoal-test/linked:1';
    importImage([engine.socket], image, { directories: ['run'], links: { 'var/run': '/run' } });
    const member = [
      ...['--read-only', '--user', '65534', '--group', `${statSync(socket).gid}`],
      ...['-l', 'shoal.docker-socket=agent'],
    ];
    const viewer = ['--user', '65534', '-l', 'shoal.docker-socket=viewer'];
    const cases = [
      { name: 'usual', image, source: '/var/run/docker.sock', flags: [] },
      { name: 'member', image, source: '/run/docker.sock', flags: member, option: ',readonly' },
      { name: 'configured', image, source: engine.socket, flags: [] },
      { name: 'own', image, source: socket, flags: [] },
      { name: 'host-usual', image: 'host', source: '/var/run/docker.sock', flags: [] },
      { name: 'host-member', image: 'host', source: socket, flags: member, option: ',readonly' },
      { name: 'viewer', image, source: '/var/run/docker.sock', flags: viewer, option: ',readonly' },
      { name: 'reader', image, source: '/var/run/docker.sock', flags: [], option: ',readonly' },
      { name: 'viewer-own', image, source: socket, flags: viewer },
      { name: 'host-viewer', image: 'host', source: '/run/docker.sock', flags: viewer },
      {
        name: 'bare',
        image,
        source: '/run/docker.sock',
        flags: ['-l', 'shoal.docker-socket=engine'],
      },
    ];
    const target = '/var/run/api/docker.sock';
    for (const { name, image, source, flags, option = '' } of cases)
      await docker(
        ...['service', 'create', '-d', '--no-resolve-image', '--name', name, ...flags],
        ...['--stop-signal', 'KILL', '--mount', `type=bind,src=${source},dst=${target}${option}`],
        ...[image, 'sleep', '1000'],
      );
    const allPids = () => Promise.all(cases.map(({ name }) => pidOf(name)));
    const pids = await allPids();
    /** Connects as the user of `member`, through the task's view of the socket. */
    const statusIn = async (pid: number, path = 'services') => {
      const user = [
        'setpriv',
        '--reuid=65534',
        '--regid=65534',
        `--groups=${statSync(socket).gid}`,
      ];
      const curl = ['curl', '-s', '-m5', '-o/dev/null', '-w%{http_code}', '--unix-socket'];
      const argv = [
        ...(pid === pids.at(-1) ? [] : user),
        ...curl,
        'docker.sock',
        `http://a/${path}`,
      ];
      return (await run(['env', '-C', `/proc/${pid}/root/run/api`, ...argv])).stdout;
    };
    const wanted = cases.map(({ name }) => (name === 'bare' ? '503' : '200'));
    t.strictSame(await Promise.all(pids.map((pid) => statusIn(pid))), wanted);

    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      // What an agent leaves that dies in the middle of a repair.
      if (signal === 'SIGKILL')
        await must(['nsenter', '-t', `${pids[0]}`, '-m', '/bin/umount', target]);
      await restartAgent(signal);
      for (const [at, pid] of pids.entries())
        await until(
          `${cases[at]?.name} has its socket after ${signal}`,
          WAIT_MS,
          async () => (await statusIn(pid)) === wanted[at],
        );
      t.strictSame(await allPids(), pids, 'no task was replaced');
      t.strictSame(
        await Promise.all(pids.slice(0, -1).map((pid) => statusIn(pid, 'swarm/unlockkey'))),
        cases
          .slice(0, -1)
          .map(({ name, flags }) => (flags === viewer || name === 'reader' ? '403' : '200')),
      );
    }
    for (const [at, { name, option }] of cases.entries()) {
      const mounts = await must(['grep', ' /run/api/docker.sock ', `/proc/${pids[at]}/mountinfo`]);
      t.match(
        mounts,
        new RegExp(`^[^\\n]* /run/api/docker.sock ${option ? 'ro' : 'rw'},[^\\n]*\\n$`),
        name,
      );
      t.notMatch(mounts, / shared:/, name);
    }
    t.notMatch((await lab.docker('node1', 'info')).stderr, /has lost the agent's socket/);

    await must([
      'nsenter',
      '-t',
      `${pids[0]}`,
      '-m',
      '/bin/sh',
      '-c',
      `umount ${target}; rm ${target}`,
    ]);
    await restartAgent('SIGTERM');
    const warning = /task usual\.1\.\w+ has lost the agent's socket .*update --force usual/;
    await until('a mount that cannot be repaired is reported', WAIT_MS, async () =>
      warning.test((await lab.docker('node1', 'info')).stderr),
    );
    await docker('service', 'rm', ...cases.map(({ name }) => name));
  });

  await t.test('an invalid label is refused', async (t) => {
    const create = ['service', 'create', '-d', '-l', 'shoal.docker-socket=bare', 'host', 'true'];
    t.match(await lab.docker('node1', ...create), {
      code: 1,
      stderr: /must be viewer, deployer, agent or engine/,
    });
  });

  const noTraefik = skipUnless('traefik');
  await t.test('Traefik follows the swarm across a restart', { skip: noTraefik }, async (t) => {
    importImage([engine.socket], TRAEFIK_IMAGE, {
      hasBusybox: false,
      programs: ['traefik'],
      changes: ['ENTRYPOINT ["traefik"]'],
    });
    writeFileSync(join(dir, 'stack.yml'), STACK);
    await docker('stack', 'deploy', '--resolve-image', 'never', '-c', join(dir, 'stack.yml'), 's');
    const curl = ['curl', '-s', '-m2', '-H', 'Host: app.example', `http://${address}/`];
    const untilAnswers = (word: string) =>
      until(
        `the answer is ${word}`,
        WAIT_MS,
        async () => (await run(lab.lab.commandIn('node1', curl))).stdout === `${word}\n`,
      );
    await untilAnswers('first');
    const pid = await pidOf('s_traefik');
    await restartAgent('SIGKILL');
    await until('the manager takes changes', WAIT_MS, async () => {
      const update = ['service', 'update', '-d', '--no-resolve-image', '--env-add', 'WORD=second'];
      // Without a new route, a task that got the old address would answer too.
      const route = 'traefik.http.routers.app.rule=Host(`new.example`)';
      return (await lab.docker('node1', ...update, '--label-add', route, 's_app')).code === 0;
    });
    curl[4] = 'Host: new.example';
    await untilAnswers('second');
    t.equal(await pidOf('s_traefik'), pid, 'Traefik was not replaced');
    const ask = (...request: string[]) => askThrough(pid, '/var/run/docker.sock', ...request);
    t.equal(await ask('http://a/shoal/v1/snapshot'), '403');
    for (const kind of ['services', 'networks', 'secrets', 'containers', 'volumes'])
      t.equal(await ask('--json', '{"Name":"s_x"}', `http://a/${kind}/create`), '403', kind);
  });
});

t.test("a socket's role", { skip: skipUnless('lab', 'curl'), timeout: 900_000 }, async (t) => {
  // With a command, the nodes use /run/shoal, as a host does.
  const lab = await TestLab.up(t, { nodes: 1, command: shoalArgv });
  const shoal = async (...args: string[]) => {
    const { code, stderr } = await lab.shoal('node1', ...args);
    if (code !== 0) throw new Error(stderr);
    return stderr;
  };
  const target = '/run/api/docker.sock';
  const create = (name: string, node: string, ...flags: string[]) =>
    shoal(
      ...['service', 'create', '-d', '--name', name, '--constraint', `node.hostname==${node}`],
      ...['--user', '65534', '--group', `${statSync(lab.lab.node(node).socket).gid}`, ...flags],
      ...['--mount', `type=bind,src=/var/run/docker.sock,dst=${target}`, 'host', 'sleep', '1000'],
    );
  const statusesOf = async (service: string) => {
    const tasks = (await lab.call('node1', 'GET', `/tasks?filters={"service":["${service}"]}`)) as {
      readonly Status: { State: string; Err?: string; ContainerStatus?: { PID: number } };
    }[];
    return tasks.map(({ Status }) => Status);
  };
  /** Waits until the service's only running task gets this status, and returns its process. */
  const untilStatus = (service: string, status: string, ...request: string[]) =>
    until(`${service} gets ${status} for ${request.join(' ')}`, WAIT_MS, async () => {
      const running = (await statusesOf(service)).filter(({ State }) => State === 'running');
      const pid = running.length === 1 && running[0]?.ContainerStatus?.PID;
      return pid && (await askThrough(pid, target, ...request)) === status && pid;
    });
  const secret = 'http://a/swarm/unlockkey';

  await t.test('follows the label', async (t) => {
    const stack = ['--label', 'com.docker.stack.namespace=shop'];
    await create('shop_a', 'node1', ...stack);
    await untilStatus('shop_a', '200', secret);
    const update = (...flags: string[]) => shoal('service', 'update', '-d', ...flags, 'shop_a');
    t.equal(await update('--label-add', 'shoal.docker-socket=viewer'), '');
    await untilStatus('shop_a', '403', secret);
    t.match(await update('--rollback'), 'keeps its present shoal.docker-socket');
    await untilStatus('shop_a', '403', secret);
    await update('--label-rm', 'shoal.docker-socket');
    await untilStatus('shop_a', '200', secret);

    // The task with full access outlives the failed update, so the rollback must replace it.
    await update(
      ...['--label-add', 'shoal.docker-socket=viewer', '--args', 'false'],
      ...['--update-order', 'start-first', '--update-failure-action', 'rollback'],
    );
    await untilStatus('shop_a', '403', secret);
    await update('--label-rm', 'shoal.docker-socket');
    await untilStatus('shop_a', '200', secret);

    await update('--label-add', 'shoal.docker-socket=deployer');
    const pid = await untilStatus('shop_a', '403', secret);
    await create('shop_b', 'node1', ...stack);
    await create('other', 'node1');
    const remove = (name: string) =>
      askThrough(pid, target, '-XDELETE', `http://a/services/${name}`);
    t.strictSame([await remove('other'), await remove('shop_b')], ['403', '200']);
    const { ID } = (await lab.call('node1', 'GET', '/nodes/node1')) as { ID: string };
    const asNobody = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups'];
    const folder = join(findRunDir(lab.lab.node('node1').dataDir), 'sockets', ID);
    t.ok(statSync(folder).isDirectory());
    const listed = await run([...asNobody, 'env', 'LC_ALL=C', 'ls', `${folder}/.`]);
    t.match(listed.stderr, 'Permission denied', 'a user of the host does not reach the socket');
  });
});

const upgradeSkip =
  skipUnless('lab', 'curl') || (!hasReleasedSource('0.9') && 'needs the git history');

t.test(
  "a socket's role outlasts the upgrade",
  { skip: upgradeSkip, timeout: 900_000 },
  async (t) => {
    const command = [process.execPath, join(buildReleased('0.9'), 'dist/main.js')];
    const lab = await TestLab.up(t, { nodes: 2, managers: 1, command });
    const target = '/run/api/docker.sock';
    await lab.dockerMust(
      'node1',
      ...['service', 'create', '-d', '--name', 'w', '--constraint', 'node.hostname==node2'],
      ...['--label', 'shoal.docker-socket=viewer', '--restart-delay', '100ms'],
      ...['--mount', `type=bind,src=/var/run/docker.sock,dst=${target}`, 'host', 'sleep', '1000'],
    );
    /** Waits until a task other than `ended` has the rights of a viewer, and returns its process. */
    const untilViewer = (ended?: number) =>
      until('the task is a viewer', WAIT_MS, async () => {
        const tasks = (await lab.call('node1', 'GET', '/tasks')) as {
          readonly Status: { State: string; ContainerStatus?: { PID: number } };
        }[];
        const pid = tasks.find(({ Status }) => Status.State === 'running')?.Status.ContainerStatus
          ?.PID;
        if (!pid || pid === ended) return false;
        return (await askThrough(pid, target, 'http://a/swarm/unlockkey')) === '403' && pid;
      });
    const first = await untilViewer();
    await lab.lab.replaceAgent('node2');
    t.equal(await untilViewer(), first, 'the running task');
    process.kill(first, 'SIGKILL');
    await t.resolves(untilViewer(first), 'a new task from a manager of 0.9');
  },
);
