import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { openTcpListenerInNetns } from '../../src/dataplane/io/index.ts';
import type { EngineStartOptions } from '../../src/lab/engine.ts';
import type { EngineKind } from '../../src/lab/engine-command.ts';
import { netnsPath } from '../../src/lab/tools.ts';
import { writeReason } from '../../src/model/task-reasons.ts';
import { startRegistry } from '../features/images/node/registries.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { toolFolder } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { must } from './support/process.ts';

const skip =
  skipUnless('engine', 'docker-registry', 'podman') ||
  (!toolFolder('docker-current') && 'needs docker-current');
const REGISTRY = '127.0.0.1:5000';
const LAYER_BYTES = 8_000_000;
const BYTES_PER_MS = 1000;
/** The link fails after this many bytes, so no download that starts from zero ever ends. */
const FLAP_BYTES = 3_500_000;
const OUTAGE_MS = 1500;

interface Task {
  readonly Status: { readonly State: string; readonly Message: string; readonly Err?: string };
}

/** Makes the registry reachable on the loopback interface of each namespace, by one slow link that keeps failing. */
async function openLink(t: Test, registry: string, namespaces: readonly string[], isGood = false) {
  const link = { sentBytes: 0, flaps: 0, upAtMs: 0 };
  const clients = new Set<Socket>();
  const relay = async (client: Socket) => {
    if (performance.now() < link.upAtMs) return void client.resetAndDestroy();
    const server = connect(registry).on('error', () => {});
    clients.add(client);
    client.on('close', () => clients.delete(client) && server.destroy()).pipe(server);
    for await (const chunk of server) {
      if (!isGood) await delay(chunk.length / BYTES_PER_MS);
      if (client.destroyed) return;
      client.write(chunk);
      link.sentBytes += chunk.length;
      if (isGood || link.sentBytes < (link.flaps + 1) * FLAP_BYTES) continue;
      link.flaps += 1;
      link.upAtMs = performance.now() + OUTAGE_MS;
      for (const one of clients) one.resetAndDestroy();
    }
    client.end();
  };
  for (const namespace of namespaces) {
    const server = createServer((client) => relay(client.on('error', () => {})).catch(() => {}));
    const fd = openTcpListenerInNetns(namespace, '127.0.0.1', 5000);
    await once(server.listen({ fd }), 'listening');
    t.teardown(() => void server.close());
  }
  return link;
}

t.test('a pull completes on a link that keeps failing', { skip, timeout: 400_000 }, async (t) => {
  const folder = scratch(t);
  const registries = join(folder, 'registries.conf');
  writeFileSync(registries, `[[registry]]\nlocation="${REGISTRY}"\ninsecure=true\n`);
  const current = `${toolFolder('docker-current')}/bin`;
  const kinds: [name: string, kind: EngineKind, options: EngineStartOptions][] = [
    // Further attempts would outlast these short outages.
    ['docker', 'docker', { flags: ['--max-download-attempts', '1'] }],
    [
      'containerd',
      'docker',
      {
        env: { PATH: `${current}:${process.env['PATH']}` },
        flags: ['--feature', 'containerd-snapshotter=true'],
      },
    ],
    ['podman', 'podman', { env: { CONTAINERS_REGISTRIES_CONF: registries } }],
  ];
  const laptop = await TestEngine.up(t);
  const nodes = await Promise.all(
    kinds.map(async ([name, kind, options], at) => {
      const engine = new TestEngine({ kind });
      t.teardown(() => engine.remove());
      await engine.start(options);
      return { name, engine, node: `node${at + 2}` };
    }),
  );
  const flagsOf = (index: number) => ['--engine-socket', nodes[index - 1]?.engine.socket ?? 'none'];
  const lab = await TestLab.up(t, { nodes: 4, managers: 1 }, flagsOf);
  const { socket } = await startRegistry(t, false);
  await openLink(t, socket, [`/proc/${laptop.pid}/ns/net`], true);

  const push = async (name: string) => {
    const context = scratch(t);
    const docker = ['docker', '-H', `unix://${laptop.socket}`];
    writeFileSync(join(context, 'data'), randomBytes(LAYER_BYTES));
    writeFileSync(join(context, 'Dockerfile'), `FROM ${TEST_IMAGE}\nCOPY data /\n`);
    const env = { ...process.env, DOCKER_BUILDKIT: '0' };
    await must([...docker, 'build', '-q', '-t', name, context], { env });
    return `${name}@${/sha256:[0-9a-f]{64}/.exec(await must([...docker, 'push', name]))}`;
  };

  const runs = nodes.map(async ({ name, engine, node }, at) => {
    const namespaces = [`/proc/${engine.pid}/ns/net`, netnsPath(lab.lab.node(node).netns)];
    const link = await openLink(t, socket, namespaces);
    for (const reference of ['tag', 'digest']) {
      const service = `${name}-${reference}`;
      const tag = `${REGISTRY}/${service}:1`;
      const pinned = await push(tag);
      Object.assign(link, { sentBytes: 0, flaps: 0, upAtMs: 0 });
      await lab.dockerMust(
        'node1',
        ...['service', 'create', '-d', '--no-resolve-image', '--name', service],
        ...['--constraint', `node.hostname==${node}`, reference === 'tag' ? tag : pinned],
      );
      const filters = JSON.stringify({ service: [service] });
      const waitFor = (what: string, isDone: (status: Task['Status']) => boolean) =>
        until(`${service} ${what}`, 120_000, async () => {
          const tasks = (await lab.call('node1', 'GET', `/tasks?filters=${filters}`)) as Task[];
          const error = tasks.find(({ Status }) => Status.Err)?.Status.Err;
          if (error) throw new Error(`${service}: ${error}`);
          return tasks.some(({ Status }) => isDone(Status));
        });
      if (reference === 'digest') {
        await until(`${service} is interrupted twice`, 120_000, () => link.flaps >= 2);
        link.upAtMs = Number.POSITIVE_INFINITY;
        await waitFor('says so', ({ Message }) => Message === writeReason('imageInterrupted'));
        await lab.lab.stopAgent(node, 'SIGKILL');
        await lab.lab.startAgent(node, { extraFlags: flagsOf(at + 1) });
        link.upAtMs = performance.now() + 5000;
      }
      await waitFor('runs', ({ State }) => State === 'running');
      // The engine's first attempt is lost, and so is what it receives before each takeover.
      t.ok(link.sentBytes < 2.5 * LAYER_BYTES, `${service}: ${link.sentBytes} bytes`);
    }
  });
  await Promise.all(runs);
});
