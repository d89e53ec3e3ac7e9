/** Caddy runs as a container on two nodes, and a third node only passes clients on. Pebble is the issuer. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { RouteStatus } from '../../src/features/https/wire/route-status.ts';
import type { ProblemList } from '../../src/health/problems/index.ts';
import { CADDY_IMAGE, findCaddies, importCaddyImage } from '../support/caddy.ts';
import { TestEngine } from '../support/engine.ts';
import { Pebble } from '../support/pebble.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { appArgv, curl, startLoad } from './support/https.ts';
import { shoalArgv, TestLab } from './support/lab.ts';
import { must } from './support/process.ts';

const tooOld = () => (findCaddies()[0]?.keepsWebSockets ? undefined : 'needs Caddy 2.7 or later');
const skip = skipUnless('engine', 'acme', 'caddy') || tooOld() || skipUnless('lab');
const WAIT_MS = 90_000;
const [SHOP, CHAT, BLOG] = ['shop.example.test', 'chat.example.test', 'blog.example.test'];

/** A task listens only a second after its start. */
const stackOf = (host: string, name: string, replicas: number) => `
services:
  web:
    image: host
    user: root
    command: ${JSON.stringify(appArgv(name, 80, 1000))}
    deploy:
      replicas: ${replicas}
      update_config: {monitor: 1s}
      labels: {shoal.http.host: ${host}, shoal.drain: 2s}
`;

t.test('names are served under load', { skip, timeout: 480_000 }, async (t) => {
  const engines = await Promise.all([TestEngine.up(t), TestEngine.up(t)]);
  importCaddyImage(engines.map(({ socket }) => socket));
  const lab = await TestLab.up(t, { nodes: 3 }, (index) => [
    '--engine-socket',
    engines[index]?.socket ?? 'none',
  ]);
  const addresses = lab.lab.nodes.map(({ address }) => address);
  const own = addresses[0]?.replace(/\d+$/, '200') ?? '';
  const client = await lab.addHost(t, `${own}/24`);
  const pebble = await Pebble.start(t, { netns: client, address: own });
  for (const host of [SHOP, CHAT, BLOG]) await pebble.setAddresses(host, addresses);
  const shoal = (...args: string[]) =>
    must(lab.lab.commandIn('node1', [...shoalArgv, ...args]), {
      env: lab.lab.envOf('node1'),
      timeoutMs: WAIT_MS,
    });
  const deploy = (host: string, name: string, replicas = 1) => {
    const [stack = ''] = host.split('.');
    const file = join(lab.dir, `${stack}.yml`);
    writeFileSync(file, stackOf(host, name, replicas));
    return shoal('stack', 'deploy', '-c', file, '--wait', stack);
  };
  const get = (address: string, host = SHOP) =>
    curl(client, address, `https://${host}`, '--cacert', pebble.rootFile);
  const caddyOn = (index: number) =>
    engines[index]?.docker(
      'ps',
      '-q',
      '--filter',
      'label=com.docker.swarm.service.name=shoal-http',
    ) ?? '';
  const reloads = () =>
    readFileSync(join(lab.dir, 'node2/agent.log'), 'utf8').split('HTTP proxy configured').length -
    1;
  const load = (socketHosts: string[], countsMin = {}) =>
    startLoad(t, client, {
      addresses,
      host: SHOP,
      socketHosts,
      countsMin,
      ca: readFileSync(pebble.rootFile, 'utf8'),
    });

  await shoal('swarm', 'update', ...pebble.flags, '--label-add', `shoal.http.image=${CADDY_IMAGE}`);
  await Promise.all([deploy(SHOP, 'v1', 3), deploy(CHAT, 'chat')]);
  for (const address of addresses)
    t.has(
      await get(address),
      { app: { name: 'v1', headers: { 'x-forwarded-for': own } } },
      address,
    );
  const containers = [caddyOn(0), caddyOn(1)];

  await t.test('renewals, a new stack and a rolling update fail nothing', async (t) => {
    const stop = await load([CHAT], { ok: 501, [`echoed: ${CHAT}`]: 51 });
    const before = reloads();
    await deploy(SHOP, 'v2', 3);
    t.equal(reloads(), before, 'a rolling update reloads no Caddy');
    for (let round = 0; round < 3; round++) {
      await shoal('https', 'renew', SHOP);
      await until('Caddy has the certificate', WAIT_MS, () => reloads() > before + round);
    }
    await deploy(BLOG, 'blog');
    const { counts, failures } = await stop();
    t.comment(JSON.stringify(counts));
    t.strictSame(failures, []);
    t.ok(Number(counts['ok']) > 500 && Number(counts[`echoed: ${CHAT}`]) > 50);
    t.equal(counts[`closed: ${CHAT}`], undefined, 'no WebSocket is closed');
    t.equal(counts['certificates'], 4);
    t.equal((await get(addresses[2] ?? '')).app?.name, 'v2');
    t.equal((await get(addresses[2] ?? '', BLOG)).app?.name, 'blog');
    t.strictSame([caddyOn(0), caddyOn(1)], containers);
  });

  await t.test('an update of the proxy fails no new connection', async (t) => {
    const stop = await load([]);
    await shoal(
      'service',
      'update',
      '--force',
      '--constraint-add',
      'node.hostname!=node3',
      '--update-monitor',
      '1s',
      'shoal-http',
    );
    const { failures } = await stop();
    t.comment(JSON.stringify(failures));
    t.strictSame(
      failures.filter(([key]) => key.includes('new connection')),
      [],
    );
    t.not(caddyOn(1), containers[1]);
  });

  await t.test('an agent restarts without a reload, and Caddy without its agent', async (t) => {
    const stop = await load([CHAT]);
    await lab.lab.stopAgent('node2', 'SIGKILL');
    const before = reloads();
    await lab.lab.startAgent('node2', {
      extraFlags: ['--engine-socket', engines[1]?.socket ?? ''],
    });
    await until('the agent has adopted Caddy', WAIT_MS, () => reloads() > before);
    const { counts, failures } = await stop();
    t.strictSame(failures, []);
    t.equal(counts[`closed: ${CHAT}`], undefined);

    for (const name of ['node1', 'node2']) await lab.lab.stopAgent(name, 'SIGKILL');
    engines[0]?.docker('kill', caddyOn(0));
    engines[1]?.docker('restart', '-t', '0', caddyOn(1));
    await until(
      'it serves without an agent',
      WAIT_MS,
      async () => (await get(addresses[1] ?? '')).status === 200,
    );

    engines[1]?.docker('kill', caddyOn(1));
    await lab.lab.startAgent('node2', {
      extraFlags: ['--engine-socket', engines[1]?.socket ?? ''],
    });
    await until(
      'it serves without a quorum',
      WAIT_MS,
      async () => (await get(addresses[1] ?? '')).status === 200,
    );
    await lab.lab.startAgent('node1', {
      extraFlags: ['--engine-socket', engines[0]?.socket ?? ''],
    });
    await until('all is served again', WAIT_MS, async () => {
      const routes = (await lab
        .call('node1', 'GET', '/shoal/v1/https/routes')
        .catch(() => [])) as RouteStatus[];
      return caddyOn(0) !== '' && routes.filter(({ state }) => state === 'served').length === 3;
    });
  });

  await t.test('a Caddy without our configuration gets no clients, and is a problem', async (t) => {
    await shoal(
      ...[
        'service',
        'create',
        '-d',
        '--no-resolve-image',
        '--name',
        'mine',
        '-p',
        '80:80',
        '-p',
        '443:443',
      ],
      ...[
        '--label',
        'shoal.http.proxy=true',
        CADDY_IMAGE,
        'caddy',
        'run',
        '--config',
        '/etc/caddy/Caddyfile',
      ],
    );
    const problem = await until('it is reported', WAIT_MS, async () => {
      const { problems } = (await lab.call('node1', 'GET', '/shoal/v1/problems')) as ProblemList;
      return problems.find(({ code }) => code === 'http_proxy_unconfigured');
    });
    t.match(problem, { summary: /mine on node\d does not answer/, remedy: 'caddy.json' });
    t.notMatch(await shoal('service', 'ls'), 'shoal-http', "it has replaced Shoal's proxy");
    for (const address of addresses)
      t.equal((await curl(client, address, `http://${SHOP}`)).status, 0);
    await shoal('service', 'rm', 'mine');
    await until(
      "Shoal's proxy is back",
      WAIT_MS,
      async () => (await get(addresses[2] ?? '')).status === 200,
    );
  });
});
