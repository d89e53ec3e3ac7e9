import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { EngineNetworks } from '../../../src/agent/api/container-networks.js';
import { openLog } from '../../../src/agent/host/log.js';

t.test('saves the new name of a container that was renamed while it was stopped', async (t) => {
  // Paths of unix sockets are limited to 107 bytes, which those of `t.testdir` exceed.
  const dir = mkdtempSync(join(tmpdir(), 'shoal-'));
  const file = join(dir, 'containers.json');
  const id = 'c'.repeat(64);
  const wishes = [{ networkId: 'n1', networkName: 'mesh', aliases: [] }];
  const containers = [{ id, name: 'before', ports: [], wishes }];
  writeFileSync(file, JSON.stringify({ schema: 1, containers }));
  const engine = createServer(({ url = '' }, response) => {
    response.setHeader('Content-Type', 'application/json');
    if (/\/events\b/.test(url)) response.flushHeaders();
    else if (/\/containers\/json\b/.test(url)) response.end('[]');
    else
      response.end(
        JSON.stringify({
          Id: id,
          Name: '/after',
          State: { Status: 'exited', Running: false, Pid: 0, ExitCode: 0 },
          Config: { Labels: {} },
          HostConfig: { NetworkMode: 'bridge' },
        }),
      );
  });
  const socketPath = join(dir, 'engine.sock');
  await new Promise<void>((resolve) => engine.listen(socketPath, resolve));
  const networks = new EngineNetworks({
    socketPath,
    owner: 'agent',
    dataDir: dir,
    node: { active: undefined } as never,
    backend: {} as never,
    log: openLog({ logLevel: 'silent', logFile: undefined, hostname: 'a' }),
  });
  t.teardown(() => {
    networks.close();
    engine.closeAllConnections();
    engine.close();
    rmSync(dir, { recursive: true });
  });
  networks.open();
  const savedName = () => JSON.parse(readFileSync(file, 'utf8')).containers[0]?.name;
  for (let tries = 0; tries < 200 && savedName() !== 'after'; tries++)
    await new Promise((resolve) => setTimeout(resolve, 25));
  t.equal(savedName(), 'after');
});

const TASK = {
  id: 'task1',
  spec: { container: {} },
  status: { state: 'running' },
  ports: [
    { protocol: 'tcp', targetPort: 80, publishedPort: 8080, publishMode: 'host' },
    { protocol: 'tcp', targetPort: 81, publishedPort: 8081, publishMode: 'ingress' },
    { protocol: 'tcp', targetPort: 82, publishMode: 'host' },
  ],
};

t.test("shows a task's first network instead of its hidden sandbox", async (t) => {
  const saved = {
    id: 'a1',
    networkId: 'n1',
    networkName: 'mesh',
    aliases: [],
    addresses: [],
    mac: '',
  };
  const attachments = { list: () => [{ saved, assigned: { service: { taskId: 'task1' } } }] };
  const networks = new EngineNetworks({
    socketPath: '/nonexistent',
    owner: 'agent',
    dataDir: t.testdir(),
    node: { active: { attachments, assignments: { tasks: [TASK] } } } as never,
    backend: {} as never,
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
  t.same(await shown('task1', 'container:0123'), ['mesh', 'mesh']);
  const Labels = { 'com.docker.shoal.task': 'task1' };
  const [listed] = await networks.addToList([
    { Labels, HostConfig: { NetworkMode: 'container:0' } },
  ]);
  t.match(listed, { Ports: [{ PrivatePort: 80, PublicPort: 8080, Type: 'tcp' }, { IP: '::' }] });
  t.equal((listed as { Ports: unknown[] }).Ports.length, 2, 'those of publish mode host');
  t.same(await shown('task2', 'container:0123'), ['default', 'default']);
  t.same(await shown('task2', 'host'), ['host', 'host']);
});
