import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, utimesSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { ServiceJson, TaskJson } from '../../src/cli/client/docker-json.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { SourceFolder } from './support/source-folder.ts';

const skip = skipUnless('engine');
const MB = 1_000_000;

const compose = (more = '') => `
x-common: &common
  build: {context: ., args: [GREETING=hello]${more}}
  network_mode: none
  stop_signal: KILL
  deploy: {update_config: {monitor: 1ms}}
services: {web: *common, worker: *common}`;

const DOCKERFILE = `FROM ${TEST_IMAGE}
ARG GREETING
ENV GREETING=$GREETING
COPY data /data
COPY version /version
`;

/** Passes connections on to a socket, except the first that sends `limit` bytes: that one stalls or is cut. */
async function relay(t: Test, target: string, limit: number, fault: 'stall' | 'cut') {
  const state = { socket: join(scratch(t), 'relay'), bytes: 0, hasFailed: false };
  const server = createServer((client) => {
    const agent = connect(target);
    client.pipe(agent).pipe(client);
    for (const one of [client, agent])
      one.on('error', () => {}).on('close', () => (one === client ? agent : client).end());
    client.on('data', ({ length }) => {
      state.bytes += length;
      if (state.hasFailed || client.bytesRead < limit) return;
      state.hasFailed = true;
      if (fault === 'cut') return void client.destroy();
      client.unpipe(agent).pause();
      agent.end();
    });
    t.teardown(() => client.destroy());
  });
  await once(server.listen(state.socket), 'listening');
  t.teardown(() => void server.close());
  return state;
}

t.test('a stack with build', { skip, timeout: 240_000 }, async (t) => {
  const [local, remote] = await Promise.all([TestEngine.up(t), TestEngine.up(t)]);
  remote.docker('rmi', TEST_IMAGE);
  const lab = await TestLab.up(t, { nodes: 1 }, () => ['--engine-socket', remote.socket]);
  const { socket } = lab.lab.node('node1');
  const source = new SourceFolder(t, local, socket);
  source.write({ 'compose.yml': compose(), Dockerfile: DOCKERFILE, version: '1' });
  source.write({ data: randomBytes(12 * MB) });

  const services = async () => (await lab.call('node1', 'GET', '/services')) as ServiceJson[];
  const tasks = async () =>
    ((await lab.call('node1', 'GET', '/tasks')) as TaskJson[]).map(({ ID }) => ID).toSorted();
  const readIn = (service: string) => {
    const id = remote.docker('ps', '-q', '-f', `name=^${service}\\.1\\.[a-z0-9]+$`);
    return remote.docker('exec', id, 'sh', '-c', 'echo $GREETING $(cat /version)');
  };

  await t.test('the swarm is not taken for an engine', async (t) => {
    t.match(await source.deploy([], { SHOAL_BUILDER: `unix://${socket}` }).finished, {
      code: 1,
      stderr: /no container engine was found .* is a swarm/,
    });
  });

  await t.test('an interrupted upload deploys nothing and leaves no files', async (t) => {
    const link = await relay(t, socket, 4 * MB, 'stall');
    const deploy = source.deploy(['--socket', link.socket]);
    await until(
      'the upload stalls',
      60_000,
      () => link.hasFailed || deploy.child.exitCode !== null,
    );
    t.match(await deploy.stop('SIGINT'), { code: 130, stderr: /interrupted before any service/ });
    t.strictSame([await services(), readdirSync(source.temporary)], [[], []]);
  });

  await t.test('the next one resumes, also after a lost connection', async (t) => {
    const link = await relay(t, socket, 4 * MB, 'cut');
    const { code, stderr } = await source.deploy(['--socket', link.socket, '--wait']).finished;
    t.equal(code, 0, stderr);
    t.match(stderr, /the connection was lost/);
    t.equal(stderr.match(/^Building /gm)?.length, 1, 'two services share the build');
    t.notMatch(stderr, '\x1b[K', 'a pipe gets whole lines');
    t.ok(link.bytes < 11 * MB, `${link.bytes} bytes`);
    t.strictSame(['shop_web', 'shop_worker'].map(readIn), ['hello 1', 'hello 1']);
  });

  await t.test('an unchanged source replaces no task, also with new times', async (t) => {
    const before = await tasks();
    const id = () => local.docker('images', '-q', 'shoal.invalid/shop_web');
    const cached = id();
    t.match(await source.deploy(['--wait']).finished, { code: 0, stderr: /shop_web: unchanged/ });
    t.match(await source.deploy(['--dry-run']).finished, { stdout: /^shop is up to date\n$/ });
    source.write({ 'compose.yml': compose(', no_cache: true') });
    utimesSync(join(source.path, 'version'), 1, 1);
    t.match(await source.deploy(['--wait']).finished, { code: 0, stderr: /shop_web: unchanged/ });
    t.not(id(), cached, 'the engine has made another image');
    t.strictSame(await tasks(), before);
  });

  await t.test('a failed build changes nothing, and says why also with --quiet', async (t) => {
    const before = await services();
    const broken = 'bad: {build: {dockerfile_inline: "FROM scratch\\nCOPY absent /"}}';
    source.write({ 'compose.yml': compose().replace('worker: *common', broken), version: '2' });
    t.match(await source.deploy(['--quiet', '--prune']).finished, {
      code: 1,
      stderr: /absent[\s\S]*compose\.yml:7: services\.bad\.build: docker .* could not build/,
    });
    t.strictSame(await services(), before);
  });

  await t.test('a changed source is deployed, and then only new layers are sent', async (t) => {
    source.write({ 'compose.yml': compose() });
    t.equal((await source.deploy().finished).code, 0);
    source.write({ version: '3' });
    // The deployment below still has that layer to send.
    t.match(await source.deploy(['--dry-run']).finished, {
      code: 0,
      stdout: /^Would update service shop_web\n {2}image: restarts shop_web\.1 on node1$/m,
      stderr: /shop_web: would send 1 of 3 layers/,
    });
    const link = await relay(t, socket, Number.POSITIVE_INFINITY, 'cut');
    t.match(await source.deploy(['--socket', link.socket, '--wait']).finished, {
      code: 0,
      stderr: /shop_web: sending 1 of 3 layers/,
    });
    t.ok(link.bytes < MB / 10, `${link.bytes} bytes`);
    t.equal(readIn('shop_web'), 'hello 3');
  });

  await t.test('any local image can be sent', async (t) => {
    const { stdout } = await source.shoal(['image', 'push', TEST_IMAGE]).finished;
    const id = local.docker('image', 'inspect', '-f', '{{.Id}}', TEST_IMAGE);
    t.equal(stdout, `shoal.invalid/busybox:${id.slice('sha256:'.length)}\n`);
    source.write({ 'compose.yml': `services: {web: {image: ${TEST_IMAGE}, network_mode: none}}` });
    t.equal((await source.deploy(['--push-images', '--prune']).finished).code, 0);
    t.strictSame(
      (await services()).map(({ Spec }) => Spec.TaskTemplate.ContainerSpec.Image),
      [stdout.trim()],
    );
  });
});
