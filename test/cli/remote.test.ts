import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type Duplex, PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import t from 'tap';
import { chooseAddress, environmentFor, parseAgentAddress } from '../../src/cli/client/address.ts';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { startOnTerminal } from './pty.ts';
import { CLI_WAIT, scratch, shoal, startShoal, type Teardown } from './shoal.ts';
import { cannotRunSshd, setUpSshd } from './sshd.ts';

/** The docker CLI writes the contexts. */
function createContexts(t: Teardown, hosts: Readonly<Record<string, string>>) {
  const env = { PATH: process.env['PATH'], DOCKER_CONFIG: scratch(t) };
  const docker = (...args: string[]) => execFileSync('docker', args, { env, stdio: 'pipe' });
  for (const [name, host] of Object.entries(hosts))
    docker('context', 'create', name, '--docker', `host=${host}`);
  return { DOCKER_CONFIG: env.DOCKER_CONFIG, docker };
}

t.test('the address comes from the first setting that is there', async (t) => {
  const env = { SHOAL_SOCKET: '/s', SHOAL_HOST: ' ssh://h ', DOCKER_HOST: 'unix:///d' };
  const choose = (env: NodeJS.ProcessEnv, isNode = false) =>
    chooseAddress(undefined, { DOCKER_CONFIG: '/nowhere', ...env }, () => isNode);
  t.equal(chooseAddress('unix:///f', env), '/f');
  t.equal(choose(env), '/s');
  t.equal(choose({ ...env, SHOAL_SOCKET: '' }), 'ssh://h');
  t.equal(choose({ DOCKER_HOST: 'unix:///d', DOCKER_CONTEXT: 'c' }), '/d');
  t.equal(choose({ DOCKER_CONTEXT: 'c' }), 'context://c');
  t.equal(choose({ DOCKER_CONTEXT: 'c' }, true), '/run/shoal/docker.sock', 'on a node');
  t.equal(choose({ DOCKER_CONTEXT: 'default' }), '/run/shoal/docker.sock');
  t.equal(choose({}), '/run/shoal/docker.sock');
  t.throws(() => choose({ SHOAL_HOST: 'a' }), /SHOAL_HOST must be ssh:\/\/USER@HOST, /);
  t.throws(() => parseAgentAddress('http://a', {}), /is not the path of a socket, ssh:/);
  t.match(parseAgentAddress('tcp://[::1]', { DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: '/c' }), {
    host: '::1',
    port: 2376,
    tls: { folder: '/c', verifies: true },
  });
  t.strictSame(environmentFor('ssh://u@a:2', { DOCKER_CONTEXT: 'c' }), {
    SHOAL_SOCKET: 'ssh://u@a:2',
    DOCKER_HOST: 'ssh://u@a:2/run/shoal/docker.sock',
  });
});

t.test("docker's contexts", { skip: skipUnless('docker') }, async (t) => {
  const paths: string[] = [];
  const engine = createServer((request, response) => {
    paths.push(request.url ?? '');
    response.setHeader('server', 'Docker/28').end('[]');
  });
  await once(engine.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => engine.close());
  const url = `tcp://127.0.0.1:${(engine.address() as AddressInfo).port}`;
  const { DOCKER_CONFIG, docker } = createContexts(t, { prod: 'ssh://u@a:2/s', desktop: url });
  docker('context', 'use', 'prod');
  const choose = (env: NodeJS.ProcessEnv, isNode = false) =>
    chooseAddress(undefined, { DOCKER_CONFIG, ...env }, () => isNode);
  t.equal(choose({}), 'context://prod');
  t.equal(choose({ DOCKER_CONTEXT: 'desktop' }), 'context://desktop');
  t.equal(choose({}, true), '/run/shoal/docker.sock', 'a node keeps to its own agent');
  t.match(parseAgentAddress('context://prod', { DOCKER_CONFIG }), {
    destination: { user: 'u', host: 'a', port: 2 },
    path: '/s',
  });
  t.throws(
    () => parseAgentAddress('context://desktp', { DOCKER_CONFIG }),
    /did you mean desktop\?/,
  );
  t.match(await shoal(['--context', 'desktop', 'stack', 'rm', 'x'], { DOCKER_CONFIG }), {
    code: 2,
    stderr: /^shoal: docker's context desktop points to a container engine, not to Shoal: /,
  });
  t.match(await shoal(['swarm', 'leave'], { DOCKER_HOST: url }), { stderr: /not to Shoal/ });
  t.strictSame(paths, ['/_ping', '/_ping'], 'a plain engine gets no command');
});

t.test('over ssh', { skip: cannotRunSshd }, async (t) => {
  const sshd = setUpSshd(t);
  const env = { PATH: sshd.PATH };
  process.env['PATH'] = sshd.PATH;
  writeFileSync(join(sshd.folder, '.bashrc'), 'echo Welcome; printf "no line feed"');
  const large = randomBytes(6 << 20);
  let hanging = 0;
  const routes: Readonly<Record<string, RequestListener>> = {
    '/large': (_, response) => response.end(large),
    '/cut': (_, response) => response.write('part', () => response.destroy()),
    '/count': async (request, response) => response.end(`${(await buffer(request)).length}\n`),
    // Like the agent's uploads, it answers at once and closes only after the request has ended.
    '/full': (request, response) => {
      const body = '{"message": "no space"}';
      response.writeHead(507, { 'content-length': body.length }).write(body);
      request.resume().on('end', () => response.end());
    },
    '/hang': (_, response) => {
      hanging++;
      response.on('close', () => hanging--);
    },
  };
  const agent = createServer((request, response) => {
    const route = routes[request.url?.includes('/secrets/x') ? '/hang' : (request.url ?? '')];
    response.setHeader('server', 'Shoal/0');
    return route ? route(request, response) : response.end('[]');
  });
  agent.on('upgrade', (_, socket: Duplex) => {
    socket.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n');
    socket.on('error', () => {}).pipe(socket);
  });
  const socket = join(sshd.folder, 'agent.sock');
  await once(agent.listen(socket), 'listening');
  const hangUp = async () => {
    for (const pid of sshd.connections()) process.kill(pid);
    await until('logout', CLI_WAIT, () => sshd.connections().length === 0);
  };
  t.teardown(() => hangUp().then(() => agent.close()));
  const address = `ssh://root@node${socket}`;
  const client = new AgentClient(address);
  const download = async (path: string) => {
    const chunks: Buffer[] = [];
    const sink = new PassThrough().on('data', (chunk) => chunks.push(chunk));
    await client.download(path, sink, () => {});
    return Buffer.concat(chunks);
  };

  await t.test('requests, streams and upgrades share one login', async (t) => {
    for (let round = 0; round < 12; round++)
      await Promise.all(Array.from({ length: 100 }, () => client.call('GET', '/nodes')));
    const echo = async () => {
      const stream = await client.upgrade('/echo');
      return (await buffer(stream.end(large))).equals(large);
    };
    const unread = await client.upgrade('/echo');
    unread.write(large);
    t.strictSame(await Promise.all([echo(), echo(), echo()]), [true, true, true], 'both ways');
    unread.destroy();
    t.ok((await download('/large')).equals(large));
    t.equal(await client.upload('/count', Readable.from([large])), large.length);
    await t.rejects(client.upload('/full', Readable.from([large])), /no space/, 'an early answer');
    await t.rejects(download('/cut'), { code: 'CLI_UNREACHABLE' }, 'a truncated answer');
    await t.rejects(new AgentClient(address, 50).call('GET', '/hang'), /no response within/);
    await until('the agent sees the end', CLI_WAIT, () => hanging === 0);
    t.equal(sshd.logins(), 1);
  });

  await t.test('after a lost connection the next request logs in again', async (t) => {
    const failed = t.rejects(client.call('GET', '/hang'), {
      code: 'CLI_UNREACHABLE',
      message: /^the ssh connection to root@node ended/,
    });
    await until('the request', CLI_WAIT, () => hanging === 1);
    await hangUp();
    await failed;
    t.strictSame(await client.call('GET', '/nodes'), []);
    await hangUp();
  });

  await t.test('a command leaves no connection, also if it is killed', async (t) => {
    t.match(await shoal(['secret', 'ls'], { ...env, SHOAL_HOST: address }), {
      code: 0,
      stdout: /^ID +NAME/,
    });
    const { child } = startShoal(['-H', address, 'secret', 'inspect', 'x'], env);
    await until('the request', CLI_WAIT, () => hanging === 1);
    child.kill('SIGKILL');
    await until('logout', CLI_WAIT, () => sshd.connections().length === 0);
  });

  await t.test('on a terminal, ssh asks whether to trust a new host', async (t) => {
    const terminal = startOnTerminal(t, `$SHOAL -H ssh://stranger${socket} secret ls`, env);
    await until('the question', CLI_WAIT, () => terminal.output().includes('(yes/no'));
    terminal.type('yes\n');
    t.match(await terminal.finished, { code: 0, output: /^ID +NAME/m });
  });

  await t.test("the user's own shared connection saves the login", async (t) => {
    const config = join(sshd.folder, 'config');
    writeFileSync(config, `ControlPath ${sshd.folder}/own-%h\n`, { flag: 'a' });
    execFileSync('ssh', ['-M', '-f', '-N', 'node'], { stdio: 'ignore' });
    const before = sshd.logins();
    t.match(await shoal(['-H', address, 'secret', 'ls'], env), { code: 0 });
    t.equal(sshd.logins(), before);
    t.equal(spawnSync('ssh', ['-O', 'exit', 'node']).status, 0, 'it stays open');
  });

  await t.test('each failure is one sentence, and this host is not examined instead', async (t) => {
    const fails = async (line: string, pattern: RegExp) => {
      const { code, stdout, stderr } = await shoal(line.split(' '), env);
      t.strictSame([code, stdout, stderr.split('\n').length], [1, '', 2], line);
      t.match(stderr, pattern);
    };
    const away = `-H ssh://node${sshd.folder}/none`;
    await fails(
      `${away} doctor`,
      /^shoal: on node: no agent socket at \S+none: .* the path in ssh:/,
    );
    await fails('-H ssh://changed status --wait', /^shoal: the host key of changed has changed/);
    const remote = join(sshd.folder, 'remote/shoal');
    writeFileSync(remote, `#!/bin/sh\necho "shoal: unknown command 'dial-stdio'" >&2; exit 2`);
    await fails(`${away} node ls`, /^shoal: 'shoal dial-stdio' ended on node \(.*unknown command/);
    rmSync(remote);
    if (spawnSync('sh', ['-c', 'PATH=/usr/bin:/usr/local/bin command -v shoal']).status !== 0)
      await fails(`${away} node ls`, /^shoal: Shoal is not installed on node: run 'shoal node add/);
  });
});
