/** A single node of 0.6 has no live handover. Its tasks restart once, in place, also if the new agent crashes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { readOrEmpty } from '../../src/base/io/read-or-empty.ts';
import { SERVICE_RUN_DIR } from '../../src/base/io/run-directory.ts';
import { findProxies, isRunning } from '../../src/data-process/processes.ts';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { importImage } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const WAIT_MS = 180_000;
const IMAGE = 'localhost/shell:1';
const skip =
  skipUnless('lab', 'c++', 'curl', 'python3') ||
  (!hasReleasedSource('0.6') && 'needs the git history');

/** Records each start and each clean stop in its volume. A stop waits while the file `busy` exists. */
const DATABASE = `cd /mnt; echo start >>log
  trap 'echo stopping >>log; while test -e busy; do sleep 0.1; done; echo stop >>log; exit' TERM
  python3 -m http.server 80 & wait`;

interface Task {
  readonly ID: string;
  readonly NodeID: string;
  readonly Status: { readonly State: string; readonly ContainerStatus?: { readonly PID: number } };
}

async function upReleased(t: Parameters<typeof TestLab.up>[0], engine?: 'docker') {
  const command = [process.execPath, join(buildReleased('0.6'), 'dist/main.js')];
  const options = engine && ({ engine, machineEngine: 'none' } as const);
  const lab = await TestLab.up(t, { nodes: 1, command, ...options });
  await lab.createNetwork('mesh');
  const listTasks = (service: string) =>
    lab.call('node1', 'GET', `/tasks?filters={"service":["${service}"]}`) as Promise<Task[]>;
  return {
    lab,
    listTasks,
    docker: (line: string, ...more: string[]) =>
      lab.dockerMust('node1', ...line.split(' '), ...more),
    /** Waits until the service has a running task whose process is not `ended`. */
    untilRunning: (service: string, ended?: Task) =>
      until(`${service} runs`, WAIT_MS, async () =>
        (await listTasks(service).catch(() => [])).find(
          ({ Status }) =>
            Status.State === 'running' &&
            Status.ContainerStatus?.PID !== ended?.Status.ContainerStatus?.PID,
        ),
      ),
  };
}

t.test('host tasks with a pinned volume', { skip, timeout: 900_000 }, async (t) => {
  const { lab, docker, listTasks, untilRunning } = await upReleased(t);
  const { dataDir, address } = lab.lab.node('node1');
  const runs = join(scratch(t), 'runs');
  await docker(
    'service create -d --name db --network mesh -p 8080:80 --label shoal.volumes=pinned --stop-grace-period 5m --mount src=data,dst=/mnt host sh -c',
    DATABASE,
  );
  await docker(
    'service create -d --name once --restart-condition none host sh -c',
    `echo run >>${runs}; exec sleep 9999`,
  );
  const [before] = [await untilRunning('db'), await untilRunning('once')];
  const client = await lab.addEndpoint(t, 'node1', 'mesh', { name: 'client' });
  const { Id: networkId } = (await lab.call('node1', 'GET', '/networks/mesh')) as { Id: string };
  const volume = join(dataDir, 'host/volumes/data/_data');
  const readLog = () => readOrEmpty(join(volume, 'log')).split('\n').filter(Boolean);
  const untilServed = async () => {
    const curl = ['curl', '-sfm', '5'];
    const inClient = ['nsenter', `--net=${client.netns.path}`, ...curl];
    const { Endpoint: endpoint } = (await lab.call('node1', 'GET', '/services/db')) as {
      Endpoint: { VirtualIPs: { Addr: string; NetworkID: string }[] };
    };
    const vip = endpoint.VirtualIPs.find((one) => one.NetworkID === networkId);
    for (const argv of [
      lab.lab.commandIn('node1', [...curl, `${address}:8080/rows`]),
      [...inClient, `${vip?.Addr.split('/')[0]}/rows`],
    ])
      await until(argv.join(' '), WAIT_MS, async () => (await run(argv)).stdout === '1000 rows');
  };
  writeFileSync(join(volume, 'rows'), '1000 rows');
  writeFileSync(join(volume, 'busy'), '');
  await untilServed();
  const oldProcesses = findProxies(dataDir, SERVICE_RUN_DIR);
  const marker = readFileSync(join(volume, '../shoal-data.json'), 'utf8');
  const readPins = async () =>
    (await lab.shoal('node1', 'volume', 'ls')).stdout
      .split('\n')
      .filter((line) => /db\.1/.test(line));

  const flags = ['--data-dir', dataDir, '--socket', lab.lab.node('node1').socket];
  const [program = '', ...args] = lab.lab.commandIn('node1', [
    ...[...shoalArgv, 'agent', '--replace', ...flags],
    ...['--engine-socket', 'none', '--metrics-address', 'none'],
  ]);
  const crashing = spawn(program, args, { stdio: 'ignore' });
  t.teardown(() => crashing.kill('SIGKILL'));
  await until('the task is asked to stop', WAIT_MS, () => readLog().includes('stopping'));
  t.ok(oldProcesses.some(isRunning), 'the old data process serves a stopping task');
  crashing.kill('SIGKILL');
  await once(crashing, 'exit');
  await run(['rm', join(volume, 'busy')]);
  await until('the task has stopped cleanly', WAIT_MS, () => readLog().includes('stop'));

  await lab.lab.startAgent('node1');
  const after = await untilRunning('db', before);
  await untilServed();
  t.strictSame([after.ID, after.NodeID], [before.ID, before.NodeID], 'the same task and node');
  t.equal((await listTasks('db')).length, 1);
  t.strictSame(readLog(), ['start', 'stopping', 'stop', 'start']);
  t.notOk(oldProcesses.some(isRunning));
  t.equal((await readPins()).length, 1, 'the replica is still pinned');
  t.equal(
    JSON.parse(readFileSync(join(volume, '../shoal-data.json'), 'utf8')).id,
    JSON.parse(marker).id,
    'to the same data',
  );
  t.ok(existsSync(join(dataDir, 'before-migration/agent.json')));
  await until('the other task has failed', WAIT_MS, async () =>
    (await listTasks('once')).every(({ Status }) => Status.State === 'failed'),
  );
  t.equal(readOrEmpty(runs), 'run\n', 'a task that must run only once does not run again');

  await lab.lab.replaceAgent('node1');
  t.strictSame((await untilRunning('db')).Status.ContainerStatus, after.Status.ContainerStatus);
  await untilServed();
  t.equal(readLog().length, 4, 'the next agent restarts nothing');
});

t.test('containers', { skip: skip || skipUnless('engine'), timeout: 900_000 }, async (t) => {
  const { lab, docker, untilRunning } = await upReleased(t, 'docker');
  importImage([lab.lab.engine('node1').socket], IMAGE, { programs: ['bash'] });
  await docker(
    `service create -d --no-resolve-image --name db --network mesh --mount dst=/anonymous ${IMAGE} bash -c`,
    `echo start >>/anonymous/log; echo start >>/layer; trap exit TERM; sleep 9999 & wait`,
  );
  const before = await untilRunning('db');
  await docker(`run -d --name own --network mesh ${IMAGE} sleep 9999`);
  const readPid = () => docker('inspect -f {{.State.Pid}} own');
  const pid = await readPid();

  await lab.lab.replaceAgent('node1');
  const after = await untilRunning('db', before);
  t.equal(after.ID, before.ID);
  const root = `/proc/${after.Status.ContainerStatus?.PID}/root`;
  for (const path of ['anonymous/log', 'layer'])
    t.equal(readOrEmpty(join(root, path)), 'start\nstart\n', path);
  t.equal(await readPid(), pid, "the user's own container is not restarted");
  await until("it reaches the task's closed port by its name", WAIT_MS, async () => {
    const connect = ['exec', 'own', 'bash', '-c', ': </dev/tcp/tasks.db/80'];
    return /Connection refused/.test((await lab.docker('node1', ...connect)).stderr);
  });
});
