import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { openTcpListenerInNetns } from '../../src/dataplane/io/index.ts';
import { unpackSavedImage } from '../../src/features/images/io/saved-image.ts';
import { netnsPath } from '../../src/lab/tools.ts';
import {
  type CommittedImage,
  digestHex,
  formatBuiltImage,
  type MissingBlobs,
  UPLOAD_PATHS,
} from '../../src/model/images.ts';
import type { OperationOutcome } from '../../src/model/operation-outcome.ts';
import { startRegistry } from '../features/images/node/registries.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { must, run } from './support/process.ts';

const skip = skipUnless('engine', 'docker-registry');
const REGISTRY = '127.0.0.1:5000';
const LAYER_BYTES = 3_000_000;

/** Runs Debian's registry, and lets each network namespace reach it on its own loopback interface. */
async function openRegistry(t: Test, namespaces: readonly string[]) {
  const { socket, stop } = await startRegistry(t, false);
  const registry = { sentBytes: 0, stopAtBytes: Number.POSITIVE_INFINITY };
  for (const namespace of namespaces) {
    const relay = createServer((client) => {
      const server = connect(socket).on('error', () => client.destroy());
      client
        .on('error', () => server.destroy())
        .pipe(server)
        .pipe(client);
      server.on('data', ({ length }) => {
        registry.sentBytes += length;
        if (registry.sentBytes < registry.stopAtBytes) return;
        stop();
        server.destroy(new Error('stopped'));
      });
    });
    const fd = openTcpListenerInNetns(namespace, '127.0.0.1', 5000);
    await once(relay.listen({ fd }), 'listening');
    t.teardown(() => void relay.close());
  }
  return registry;
}

t.test('images travel between real engines', { skip, timeout: 300_000 }, async (t) => {
  const raise = () => TestEngine.up(t, { flags: ['--max-download-attempts', '1'] });
  const [laptop, ...engines] = await Promise.all([raise(), raise(), raise()]);
  const docker = (engine: TestEngine, ...args: string[]) =>
    must(['docker', '-H', `unix://${engine.socket}`, ...args]);
  // The manager has no engine, and its two workers are a site.
  const lab = await TestLab.up(t, { nodes: 3, managers: 1 }, (index) => [
    ...['--engine-socket', engines[index - 1]?.socket ?? 'none'],
    ...(index === 0 ? [] : ['--link-profile', 'wan']),
    ...(index === 2 ? ['--transfer-bytes-per-second', '700000'] : []),
  ]);
  const registry = await openRegistry(t, [
    ...[laptop, ...engines].map(({ pid }) => `/proc/${pid}/ns/net`),
    ...['node2', 'node3'].map((node) => netnsPath(lab.lab.node(node).netns)),
  ]);
  const on = (...args: string[]) => lab.dockerMust('node1', ...args);
  const ps = async (service: string) =>
    (
      await run([...shoalArgv, 'service', 'ps', '--no-trunc', service], {
        env: lab.lab.envOf('node1'),
      })
    ).stdout;
  const create = (name: string, image: string, ...flags: string[]) =>
    on(
      ...['service', 'create', '-d', '--no-resolve-image', '--name', name, ...flags],
      ...['--stop-signal', 'KILL', '--update-parallelism', '0', '--rollback-parallelism', '0'],
      image,
    );
  const tasksOf = async (service: string) =>
    (await lab.call(
      'node1',
      'GET',
      `/tasks?filters=${JSON.stringify({ service: [service] })}`,
    )) as {
      readonly Status: { State: string; Message: string; Err?: string };
      readonly Spec: { ContainerSpec: { Image: string } };
    }[];
  const untilRunning = (service: string, image: string, count: number) =>
    until(`${count} tasks of ${service} run`, 60_000, async () => {
      const running = (await tasksOf(service)).filter(
        ({ Status, Spec }) => Status.State === 'running' && Spec.ContainerSpec.Image === image,
      );
      return running.length === count;
    });
  const fetchesOf = (node: string, image: string) =>
    readFileSync(join(lab.dir, node, 'agent.log'), 'utf8')
      .split('\n')
      .filter((line) => line.includes('image fetched') && line.includes(image))
      .map((line) => JSON.parse(line) as { from: string; bytes: number });
  const build = async (tag: string, from: string, bytes: number) => {
    const folder = scratch(t);
    writeFileSync(join(folder, 'data'), randomBytes(bytes));
    writeFileSync(join(folder, 'Dockerfile'), `FROM ${from}\nCOPY data /${bytes}\n`);
    const argv = ['docker', '-H', `unix://${laptop.socket}`, 'build', '-q', '-t', tag, folder];
    await must(argv, { env: { ...process.env, DOCKER_BUILDKIT: '0' } });
  };
  const upload = async (tag: string) => {
    const folder = scratch(t);
    await docker(laptop, 'save', '-o', join(folder, 'saved'), tag);
    mkdirSync(join(folder, 'blobs'));
    const archive = createReadStream(join(folder, 'saved'));
    const { configDigest, blobs } = await unpackSavedImage(archive, join(folder, 'blobs'));
    const digests = [...blobs.keys()];
    const answer = await lab.call('node1', 'POST', UPLOAD_PATHS.missing, { digests });
    const post = (path: string, input: Buffer): OperationOutcome<CommittedImage> => {
      const argv = ['-s', '--unix-socket', lab.lab.node('node1').socket, '--data-binary', '@-'];
      return JSON.parse(
        execFileSync('curl', [...argv, `http://shoal${path}`], { input }).toString(),
      );
    };
    for (const { digest } of (answer as MissingBlobs).missing) {
      const content = readFileSync(blobs.get(digest)?.path ?? '');
      post(`${UPLOAD_PATHS.blob}?digest=${digest}&bytes=${content.length}`, content);
    }
    const image = formatBuiltImage('web', configDigest);
    return { image, outcome: post(`${UPLOAD_PATHS.commit}?image=${image}`, Buffer.alloc(0)) };
  };

  await t.test('a built image reaches the site once, and a rollback finds it', async (t) => {
    await build('web:1', TEST_IMAGE, LAYER_BYTES);
    const first = await upload('web:1');
    t.match(first.outcome, { result: { nodes: ['node1'], warning: /only node1 keeps/ } });
    await create('web', first.image, '--mode', 'global');
    const progress =
      /Preparing: fetching the image from node\d: layer \d of \d, [\d.]+ of [\d.]+ MB/;
    await until('the limit makes the progress visible', 60_000, async () => {
      const tasks = await tasksOf('web');
      return (
        tasks.some(({ Status }) => /MB$/.test(Status.Message)) && progress.test(await ps('web'))
      );
    });
    await untilRunning('web', first.image, 2);
    const fetches = (image: string) => ['node2', 'node3'].flatMap((one) => fetchesOf(one, image));
    t.equal(fetches(first.image).length, 2);
    t.equal(fetches(first.image).filter(({ from }) => from === 'node1').length, 1);

    await build('web:2', 'web:1', 1000);
    const second = await upload('web:2');
    await on('service', 'update', '-d', '--no-resolve-image', '--image', second.image, 'web');
    await untilRunning('web', second.image, 2);
    t.strictSame(
      fetches(second.image).map(({ bytes }) => bytes < 20_000),
      [true, true],
    );

    for (const engine of engines) await docker(engine, 'rmi', '-f', first.image);
    await on('service', 'rollback', '-d', 'web');
    await untilRunning('web', first.image, 2);
    await on('service', 'rm', 'web');
  });

  const push = async (name: string, bytes: number) => {
    await build(`${REGISTRY}/${name}`, TEST_IMAGE, bytes);
    const digest = /sha256:[0-9a-f]{64}/.exec(await docker(laptop, 'push', `${REGISTRY}/${name}`));
    return `${REGISTRY}/${name}@${digest}`;
  };

  await t.test('a site pulls an image once', async (t) => {
    const image = await push('api:1', 200_000);
    const pulled = await Promise.all(
      engines.map((one) => docker(one, 'images', '-q', `${REGISTRY}/api`)),
    );
    t.strictSame(
      pulled.map((text) => text.trim()),
      ['', ''],
    );
    await create('api', image, '--mode', 'global');
    await untilRunning('api', image, 2);
    t.equal([...fetchesOf('node2', image), ...fetchesOf('node3', image)].length, 1);
    const tags = await Promise.all(
      engines.map((one) => docker(one, 'images', '--format', '{{.Repository}}:{{.Tag}}')),
    );
    t.notMatch(tags.join('\n'), /api:1$/m, 'the tag of the sender is not set');
    await on('service', 'rm', 'api');
  });

  await t.test("Docker's look-up of a tag passes through the agent", async (t) => {
    const [tag, digest] = (await push('team/tool:1', 10)).split('@');
    const lookUp = (name = '') => lab.call('node2', 'GET', `/distribution/${name}/json`);
    t.match(await lookUp(tag), { Descriptor: { digest }, Platforms: [{ os: 'linux' }] });
    for (const name of ['host', 'host:1', formatBuiltImage('web', digest ?? '')])
      t.match(await lookUp(name), { Descriptor: { digest: /^$/ } }, name);
  });

  await t.test('a node outside a site turns to its peers when the registry stops', async (t) => {
    await lab.lab.stopAgent('node3');
    await lab.lab.startAgent('node3', { extraFlags: ['--engine-socket', engines[1].socket] });
    const image = await push('db:1', LAYER_BYTES);
    const absent = await push('cache:1', 1000);
    await create('db', image, '--mode', 'global', '--constraint', 'node.hostname==node2');
    await untilRunning('db', image, 1);
    const kept = join(
      lab.lab.node('node1').dataDir,
      'manifests',
      digestHex(image.split('@')[1] ?? ''),
    );
    await until('the manager keeps the manifest', 30_000, () => existsSync(kept));
    await lab.lab.stopAgent('node2', 'SIGKILL');
    await lab.lab.startAgent('node2', { extraFlags: ['--engine-socket', engines[0].socket] });
    registry.stopAtBytes = registry.sentBytes + LAYER_BYTES / 2;
    await on(
      ...['service', 'update', '-d', '--no-resolve-image'],
      ...['--constraint-rm', 'node.hostname==node2', 'db'],
    );
    await untilRunning('db', image, 2);
    t.ok(registry.sentBytes >= registry.stopAtBytes, 'the pull had begun');
    t.match(fetchesOf('node3', image), [{ from: 'node2' }]);

    await create('cache', absent, '--restart-condition', 'none');
    const { Message } = await until('the task waits', 60_000, async () =>
      (await tasksOf('cache'))
        .map(({ Status }) => Status)
        .find(({ Message }) => Message.startsWith('waiting for the registry')),
    );
    t.match(Message, /127\.0\.0\.1:5000/);
  });
});
