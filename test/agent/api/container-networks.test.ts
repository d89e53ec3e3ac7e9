import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import type { ContainerSwarm } from '../../../src/agent/api/container-interfaces.ts';
import { EngineNetworks } from '../../../src/agent/api/container-networks.ts';
import { openLog } from '../../../src/agent/host/log.ts';
import type { Attachment } from '../../../src/agent/network/attachment.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { taskObject } from '../../support/tasks.ts';
import { until } from '../../support/until.ts';

const unused = () => {
  throw new Error('the test does not expect this call');
};
const backend = { attach: unused, detach: unused };

const ID = 'c'.repeat(64);
const RETRY_MS = 10;

/** @param inspect Returns the container, or `undefined` for an error of the engine. */
async function openWithEngine(t: Test, containers: object[], inspect: () => object | undefined) {
  // Paths of unix sockets are limited to 107 bytes, which those of `t.testdir` exceed.
  const dir = makeTempDir('shoal-');
  const file = join(dir, 'containers.json');
  writeFileSync(file, JSON.stringify({ schema: 1, containers }));
  const engine = createServer(({ url = '' }, response) => {
    response.setHeader('Content-Type', 'application/json');
    if (/\/events\b/.test(url)) return response.flushHeaders();
    if (/\/(_ping|containers\/json)\b/.test(url)) return response.end('[]');
    const container = inspect();
    if (container === undefined) response.statusCode = 500;
    return response.end(JSON.stringify(container ?? { message: 'busy' }));
  });
  const socketPath = join(dir, 'engine.sock');
  await new Promise<void>((resolve) => engine.listen(socketPath, resolve));
  const networks = new EngineNetworks({
    socketPath,
    owner: 'agent',
    dataDir: dir,
    retryMs: RETRY_MS,
    node: { active: undefined },
    backend,
    log: openLog({ logLevel: 'silent', logFile: undefined, hostname: 'a' }),
  });
  t.teardown(() => {
    networks.close();
    engine.closeAllConnections();
    engine.close();
    rmSync(dir, { recursive: true });
  });
  return { networks, file };
}

const inspected = (name: string, isRunning: boolean) => ({
  Id: ID,
  Name: `/${name}`,
  State: { Status: isRunning ? 'running' : 'exited', Running: isRunning, Pid: 0, ExitCode: 0 },
  Config: { Labels: {} },
  HostConfig: { NetworkMode: 'bridge' },
  NetworkSettings: { Networks: { bridge: {} } },
});

t.test('saves the new name of a container that was renamed while it was stopped', async (t) => {
  const wishes = [{ networkId: 'n1', networkName: 'mesh', aliases: [] }];
  const containers = [{ id: ID, name: 'before', ports: [], wishes }];
  const { networks, file } = await openWithEngine(t, containers, () => inspected('after', false));
  networks.open();
  const savedName = () => JSON.parse(readFileSync(file, 'utf8')).containers[0]?.name;
  for (let tries = 0; tries < 200 && savedName() !== 'after'; tries++)
    await new Promise((resolve) => setTimeout(resolve, 25));
  t.equal(savedName(), 'after');
});

for (const failing of [1, 2])
  t.test(`updates a sandbox's resolver again after lookup ${failing} has failed`, async (t) => {
    let lookups = 0;
    const { networks } = await openWithEngine(t, [], () =>
      ++lookups === failing ? undefined : inspected('sandbox', true),
    );
    await networks.settleSandbox('sandbox');
    t.equal(lookups, failing, 'the first attempt ends at the error');
    await until('the retry has made both lookups', 10_000, () => lookups >= failing + 2);
    await delay(10 * RETRY_MS);
    t.equal(lookups, failing + 2, 'a success is not repeated');
  });

const TASK = taskObject({
  ports: [
    { protocol: 'tcp', targetPort: 80, publishedPort: 8080, publishMode: 'host' },
    { protocol: 'tcp', targetPort: 81, publishedPort: 8081, publishMode: 'ingress' },
    { protocol: 'tcp', targetPort: 82, publishMode: 'host' },
  ],
});

t.test("shows a task's first network instead of its hidden sandbox", async (t) => {
  const attachment: Attachment = {
    saved: {
      id: 'a1',
      networkId: 'n1',
      networkName: 'mesh',
      target: { kind: 'host' },
      netnsId: '',
      ifname: 'eth0',
      name: 'web.1',
      aliases: [],
      addresses: [],
      mac: '',
      createdAtMs: 0,
    },
    vni: 1,
    mtuBytes: 1450,
    netns: undefined,
    state: 'up',
    assigned: {
      purpose: 'task',
      service: { id: TASK.serviceId, name: 'web', taskId: TASK.id, slot: 1 },
    },
  };
  const active: ContainerSwarm = {
    manager: undefined,
    assignments: { cluster: {} as never, services: [], networks: [], tasks: [TASK] },
    attachments: { list: () => [attachment] },
    ingress: { setHostPorts: unused },
    hostPortLinks: { addContainer: unused, remove: unused },
    host: { joinEgress: unused },
    localAttachments: unused,
    hasEgress: unused,
  };
  const networks = new EngineNetworks({
    socketPath: '/nonexistent',
    owner: 'agent',
    dataDir: t.testdir(),
    node: { active },
    backend,
    log: openLog({ logLevel: 'silent', logFile: undefined, hostname: 'a' }),
  });
  const shown = async (task: string, NetworkMode: string) => {
    const Labels = { 'com.docker.shoal.task': task };
    const container = { Id: 'c1', Labels, Config: { Labels }, HostConfig: { NetworkMode } };
    const [listed] = await networks.addToList([container]);
    const inspected = await networks.addToInspect(container);
    return [listed, inspected].map(
      (one) => (one as typeof container | undefined)?.HostConfig.NetworkMode,
    );
  };
  t.same(await shown(TASK.id, 'container:0123'), ['mesh', 'mesh']);
  const Labels = { 'com.docker.shoal.task': TASK.id };
  const [listed] = await networks.addToList([
    { Labels, HostConfig: { NetworkMode: 'container:0' } },
  ]);
  t.match(listed, { Ports: [{ PrivatePort: 80, PublicPort: 8080, Type: /^tcp$/ }, { IP: '::' }] });
  t.equal((listed as { Ports: unknown[] }).Ports.length, 2, 'those of publish mode host');
  t.same(await shown('task2', 'container:0123'), ['default', 'default']);
  t.same(await shown('task2', 'host'), ['host', 'host']);
});
