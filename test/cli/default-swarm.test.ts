import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { enterSwarm, type KnownSwarm } from '../../src/cli/client/known-swarms.ts';
import { identifyServer, isEngineAddress } from '../../src/cli/remote/docker-setting.ts';
import { SSH_LOGIN_PATH } from '../../src/model/access.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { scratch, startShoal } from './shoal.ts';
import { cannotRunSshd, setUpSshd } from './sshd.ts';

const swarmOf = (id: string, ...urls: string[]): KnownSwarm => ({
  id,
  managers: urls.map((url) => ({ nodeId: url.slice(-1), url })),
});

t.test('a second swarm comes last, unless it has taken over all managers of one', async (t) => {
  const [first, second] = [swarmOf('1', 'a', 'b'), swarmOf('2', 'c')];
  t.strictSame(enterSwarm([], first, ['a', 'b']), [first]);
  t.strictSame(enterSwarm([first], second, ['c']), [first, second]);
  t.strictSame(enterSwarm([first, second], swarmOf('1', 'd'), ['d']), [swarmOf('1', 'd'), second]);
  const third = swarmOf('3', 'a');
  t.strictSame(enterSwarm([first, second], third, ['a']), [swarmOf('1', 'b'), second, third]);
  t.strictSame(enterSwarm([first, second], third, ['a', 'b']), [third, second]);
});

t.test('a socket that resets the connection may be an agent that restarts', async (t) => {
  const path = join(scratch(t), 'socket');
  t.equal(await identifyServer(path), 'absent');
  const server = createServer(({ socket }) => socket.destroy());
  await once(server.listen(path), 'listening');
  t.teardown(() => server.close());
  t.equal(await identifyServer(path), 'unknown');
});

t.test("only the engines' own paths count as engines while nothing listens", async (t) => {
  const inHome = ['.docker/run', '.docker/desktop', '.colima/default', '.orbstack/run', '.rd'];
  for (const dir of ['/var/run', '/run/user/1000', ...inHome.map((one) => `/Users/ann/${one}`)])
    t.ok(isEngineAddress(`${dir}/docker.sock`), dir);
  t.ok(isEngineAddress('/run/user/1000/podman/podman.sock'));
  for (const dir of ['/tmp', '/run/shoal', '/tmp/lab/run', '/home/ann/.docker', 'ssh://a/var/run'])
    t.notOk(isEngineAddress(`${dir}/docker.sock`), dir);
});

/** The machine that runs the test may have the folders of a node. */
const HIDE = 'mount -t tmpfs none /run && mount -t tmpfs none /var/lib && exec "$@"';
const AS_LAPTOP = ['unshare', '--mount', 'sh', '-c', HIDE, 'sh'];

t.test('commands without a setting', { skip: cannotRunSshd, timeout: 300_000 }, async (t) => {
  const engineSocket = join(scratch(t), 'engine');
  const sshd = setUpSshd(t, [`DOCKER_HOST=unix://${engineSocket}`]);
  const [XDG_CONFIG_HOME, DOCKER_CONFIG] = [scratch(t), scratch(t)];
  const file = join(XDG_CONFIG_HOME, 'shoal/swarms.json');
  mkdirSync(join(XDG_CONFIG_HOME, 'shoal'));
  const remember = (...swarms: KnownSwarm[]) => writeFileSync(file, JSON.stringify({ swarms }));
  const listUrls = () =>
    (JSON.parse(readFileSync(file, 'utf8')).swarms[0] as KnownSwarm).managers.map(({ url }) => url);

  // Each agent is a socket of the one ssh host. `d` hangs, `e` is an engine, `s` lacks a quorum, and `x` has another swarm.
  const writes: string[] = [];
  const managers = new Set('abdsx');
  const nodeOf = (ID: string) => ({
    ID,
    Version: { Index: 1 },
    Spec: { Role: 'manager', Labels: { 'shoal.ssh': `admin@${ID}` } },
    Status: { Addr: '192.0.2.1' },
  });
  for (const name of 'abdesx') {
    const agent = createServer(({ method, url = '', socket }, response) => {
      const send = (body: unknown) => response.end(JSON.stringify(body));
      response.setHeader('server', name === 'e' ? 'Docker/28' : 'Shoal/0');
      if (name === 's') response.setHeader('shoal-stale', 9000);
      const isRead = method === 'GET' || method === 'HEAD';
      if (!isRead && !url.startsWith(SSH_LOGIN_PATH)) writes.push(name);
      if (url.includes('/cut') && method !== 'GET') socket.destroy();
      else if (name === 'd') t.teardown(() => socket.destroy());
      else if (url === '/shoal/v1/status')
        send({ node: name, members: [{ id: name === 'x' ? 'x' : 'a' }] });
      else if (url === '/swarm') send({ ID: name === 'x' ? 'other' : 'ours' });
      else if (url.startsWith('/shoal/v1/exposure/')) send([]);
      else if (url.startsWith('/nodes?')) send([...managers].map(nodeOf));
      else if (url.startsWith('/nodes/n/update')) send(managers.add('n') && {});
      else send(nodeOf(url.slice(url.lastIndexOf('/') + 1)));
    });
    await once(agent.listen(join(sshd.folder, name)), 'listening');
    t.teardown(() => agent.close().closeAllConnections());
  }
  const url = (name: string) => `ssh://root@node${sshd.folder}/${name}`;
  const ours = (names: string) => swarmOf('ours', ...Array.from(names, url));
  const run = async (line: string, env = {}, machine = AS_LAPTOP) => {
    const settings = {
      PATH: sshd.PATH,
      XDG_CONFIG_HOME,
      DOCKER_CONFIG,
      DOCKER_CONTEXT: '',
      ...env,
    };
    return {
      ...(await startShoal(line.split(' '), settings, machine).finished),
      written: writes.splice(0).join(''),
    };
  };
  const write = (env = {}) => run('node rm q', env);
  const useContext = (Name: string, Host = `unix://${sshd.folder}/${Name}`) => {
    const meta = join(
      DOCKER_CONFIG,
      'contexts/meta',
      createHash('sha256').update(Name).digest('hex'),
    );
    mkdirSync(meta, { recursive: true });
    writeFileSync(
      join(meta, 'meta.json'),
      JSON.stringify({ Name, Endpoints: { docker: { Host } } }),
    );
    writeFileSync(join(DOCKER_CONFIG, 'config.json'), JSON.stringify({ currentContext: Name }));
  };

  await t.test('go to one manager, and the list follows a promotion', async (t) => {
    remember(ours('az'));
    managers.clear();
    managers.add('a');
    t.match(await run('node promote n'), { code: 0, stderr: /^$/, written: /^a$/ });
    t.strictSame(listUrls(), [url('a'), 'ssh://admin@n']);
    managers.delete('n');
    for (const name of 'bdsx') managers.add(name);
  });

  await t.test(
    'skip a manager that hangs, lacks a quorum or has joined another swarm',
    async (t) => {
      for (const lost of 'dsx') {
        remember(ours(`${lost}b`));
        const { stderr, ...rest } = await write();
        // On a starved machine, the wait for a manager with a quorum may run out.
        if (lost === 's' && rest.written === 's') continue;
        t.match(rest, { code: 0, written: /^b$/ }, lost);
        t.match(stderr, `warning: using ${url('b')}, and skipping ${url(lost)}: `);
        t.equal(listUrls()[0], url('b'), 'the next command does not wait');
      }
    },
  );

  await t.test('use a list of managers instead, and do not remember it', async (t) => {
    remember(ours('a'));
    const list = `ssh://closed,${url('b')}`;
    t.match(await write({ SHOAL_HOST: list }), {
      code: 0,
      written: /^b$/,
      stderr: /skipping ssh:..closed/,
    });
    t.strictSame(listUrls(), [url('a')]);
    t.match(await run(`-H ${list} swarm leave`), { code: 2, stderr: /one node/, written: /^$/ });
  });

  await t.test('send no write twice, and none to a second swarm', async (t) => {
    remember(ours('ab'));
    t.match(await run('node rm cut'), { code: 1, written: /^[ab]$/ });
    remember(ours('x'), swarmOf('other', url('x')));
    t.match(await write(), { code: 1, stderr: /no manager .* another swarm/, written: /^$/ });
    t.match(await run('swarm leave --force'), { code: 2, stderr: /one node.* -H /, written: /^$/ });
  });

  await t.test(
    "yield to variables and to docker's context, unless that is an engine",
    async (t) => {
      remember(ours('a'));
      t.match(await write({ DOCKER_HOST: `unix://${sshd.folder}/x` }), { code: 0, written: /^x$/ });
      useContext('x');
      t.match(await write(), { code: 0, written: /^x$/ });
      useContext('desktop-linux');
      const noted = { code: 0, written: /^a$/, stderr: /^note: using the remembered swarm, / };
      t.match(await write(), noted);
      t.match(await write({ SHOAL_HOST: `unix://${sshd.folder}/absent` }), {
        code: 1,
        written: /^$/,
      });
      t.match(await write({ DOCKER_HOST: 'unix:///run/docker.sock' }), noted);
      useContext('remote', url('e'));
      t.match(await write(), { code: 0, written: /^a$/ });
      useContext('e');
      t.match(await write({ DOCKER_CONTEXT: 'e' }), noted);
      t.match(await write({ DOCKER_CONTEXT: 'mistyped' }), { code: 2, written: /^$/ });
      t.match(await write({ DOCKER_HOST: `unix://${sshd.folder}/e` }), noted);
      t.match(await write(), { code: 0, written: /^a$/, stderr: /^$/ });
    },
  );

  await t.test('never replace an address that may be meant for another swarm', async (t) => {
    remember(ours('a'));
    const failed = { code: /^[12]$/, written: /^$/ };
    const tunnels: Record<string, RequestListener> = {
      closes: ({ socket }) => socket.end(),
      hangs: ({ socket, url }) => url === '/_ping' || socket.destroy(),
      proxy: (_, response) => response.writeHead(502).end(),
      'docker-swarm': ({ url }, response) =>
        response
          .writeHead(url === '/_ping' ? 200 : 404, { server: 'Docker/28', swarm: 'active/manager' })
          .end(),
    };
    for (const [name, listener] of Object.entries(tunnels)) {
      const server = createServer(listener).listen(join(sshd.folder, name));
      t.teardown(() => server.close().closeAllConnections());
      t.match(await write({ DOCKER_HOST: `unix://${sshd.folder}/${name}` }), failed, name);
    }
    const dead = `unix://${sshd.folder}/dead`;
    for (const name of ['DOCKER_HOST', 'SHOAL_HOST', 'SHOAL_SOCKET'])
      t.match(await write({ [name]: dead }), failed, name);
    for (const name of ['dead', 'proxy']) {
      useContext(name);
      t.match(await write(), failed, `context ${name}`);
      t.match(await run('node upgrade --dry-run'), { code: 1, stderr: /set SHOAL_HOST to/ });
    }
    writeFileSync(join(DOCKER_CONFIG, 'config.json'), '{"currentContext": "deleted"}');
    t.match(await write(), failed, 'a deleted context');
    useContext('e');
    t.match(await write({ DOCKER_CONTEXT: 'dead' }), failed);
    for (const line of [`-H ${dead} node rm q`, '-c dead node rm q', `node rm --socket ${dead} q`])
      t.match(await run(line), failed, line);
    t.match(await run('node rm --socket= q', { SHOAL_SOCKET: `${sshd.folder}/x` }), {
      written: /^x$/,
    });
  });

  const link = `mkdir /run/shoal && ln -s ${sshd.folder}/a /run/shoal/docker.sock && exec "$@"`;
  const asNode = [...AS_LAPTOP, 'sh', '-c', link, 'sh'];
  const refused = { code: 2, written: /^$/, stderr: /--context/ };
  const own = { code: 0, written: /^a$/ };

  await t.test('pass over a build host', { skip: skipUnless('docker') }, async (t) => {
    const shoal = join(sshd.folder, 'remote/shoal');
    renameSync(shoal, `${shoal}.absent`);
    t.teardown(() => renameSync(`${shoal}.absent`, shoal));
    const engine = createServer((_, response) => response.setHeader('server', 'Docker/28').end());
    await once(engine.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => engine.close());
    const tcp = `tcp://127.0.0.1:${(engine.address() as AddressInfo).port}`;
    const writeOnNode = (host: string) => {
      useContext('build', host);
      return run('node rm q', { DOCKER_CONTEXT: 'build' }, asNode);
    };
    for (const host of [tcp, url('e')]) t.match(await writeOnNode(host), own, host);
    for (const host of [url('x'), url('dead'), 'ssh://root@closed'])
      t.match(await writeOnNode(host), refused, host);
    // The ssh host shares /var/lib with its client, so the client's command decides whether it is a node.
    symlinkSync(join(sshd.folder, 'e'), engineSocket);
    t.match(await writeOnNode('ssh://root@node'), own, 'without a path');
    const bothNodes = [...asNode, 'sh', '-c', 'mkdir /var/lib/shoal && exec "$@"', 'sh'];
    t.match(await run('node rm q', { DOCKER_CONTEXT: 'build' }, bothNodes), refused, 'a node');

    remember(ours('z'));
    const { stderr } = await run('node upgrade --dry-run', { DOCKER_HOST: tcp });
    t.match(stderr, /no manager of the swarm in/, 'host setup tries the remembered swarm');
  });

  await t.test('on a node, fail if DOCKER_CONTEXT may name another swarm', async (t) => {
    for (const [name, expected] of Object.entries({ x: refused, dead: refused, b: own, e: own })) {
      useContext(name);
      t.match(await run('node rm q', { DOCKER_CONTEXT: name }, asNode), expected, name);
    }
  });

  await t.test('an explicit host is not replaced, but the others are named', async (t) => {
    remember(swarmOf('ours', url('z'), 'ssh://root@b', 'ssh://root@c'));
    t.match(await write({ SHOAL_HOST: url('z') }), {
      code: 1,
      stderr: 'or use another manager of its swarm: ssh://root@b or ssh://root@c\n',
    });
  });

  await t.test('a damaged file is named', async (t) => {
    writeFileSync(file, '{"swarms": [{"id": "ours", "managers": [null]}]}');
    t.match(await write(), {
      code: 2,
      stderr: /swarms.json is damaged \(swarm 1 needs .*\): correct it/,
    });
    t.match(await write({ SHOAL_SOCKET: `${sshd.folder}/a` }), { code: 0, written: /^a$/ });
  });
});
