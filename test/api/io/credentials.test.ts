import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { Agent, createServer, type IncomingMessage, request } from 'node:http';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { awaitGreeting } from '../../../src/cli/client/ssh-tunnel.ts';
import { Tunnel } from '../../../src/cli/client/tunnel.ts';
import { ADMIN_RIGHTS, SSH_LOGIN_PATH } from '../../../src/model/access.ts';
import { shoalCommand, startShoal } from '../../cli/shoal.ts';
import { ed25519Key } from '../../support/ssh-key.ts';
import { serve, temporaryFolder } from '../harness.ts';

const PATH = '/shoal/v1/credentials';
const VIEWER = { kind: 'ssh', name: 'ci', role: 'viewer' };

/** Returns a function that sends its requests over one connection. */
function connectOnce(socketPath: string) {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  return async (method: string, path: string, readsBody = true) => {
    const outgoing = request({ socketPath, agent, method, path }).end();
    const [response] = (await once(outgoing, 'response')) as [IncomingMessage];
    return { status: response.statusCode, response, text: readsBody ? await text(response) : '' };
  };
}

t.test('a request for a credential is checked as a whole', async (t) => {
  const { call, backend } = await serve(t);
  const deployer = { ...VIEWER, role: 'deployer', stacks: ['shop'] };
  const refused: readonly (readonly [object, RegExp])[] = [
    [
      { ...VIEWER, role: 'deploy' },
      /"'deploy' is not a valid role: use viewer, deployer or admin"/,
    ],
    [{ ...VIEWER, role: undefined }, /role/],
    [{ ...VIEWER, readOnly: true }, /readOnly/],
    [{ ...VIEWER, role: 'admin', stacks: ['shop'] }, /use --role deployer/],
    [{ ...VIEWER, grants: ['host'] }, /use --role deployer/],
    [{ ...VIEWER, days: 1 }, /not allowed for an ssh key/],
    [{ ...VIEWER, kind: 'certificate' }, /days is required/],
    [{ ...deployer, stacks: [] }, /needs a stack/],
    [{ ...deployer, stacks: ['*'] }, /expected letters/],
    [{ ...deployer, grants: ['all'] }, /'all' is not a valid grant: use one of network=NAME, /],
    [{ ...deployer, grants: ['port=80-90'] }, /is not a valid grant: use port=NUMBER"/],
    [{ ...deployer, grants: ['bind=srv/'] }, /is not a valid grant: use bind=\/PATH"/],
    [{ ...deployer, grants: ['host=x'] }, /is not a valid grant: use host"/],
    [
      { ...deployer, grants: ['cap=NET_ADMN'] },
      /is not a valid grant: use cap=NAME with a name from/,
    ],
    [{ ...VIEWER, role: 'admin', name: 'local' }, /choose another --name/],
    [{ ...VIEWER, kind: 'certificate', days: 1, name: 'shoal' }, /choose another --name/],
    ...['a,OU=b', 'a\nb', 'a\n', 'a"b', "a'b", 'a b', '-a', ''].map(
      (name) => [{ ...VIEWER, name }, /expected a name/] as const,
    ),
  ];
  for (const [body, text] of refused)
    t.match(await call('POST', PATH, body), { status: 400, text }, JSON.stringify(body));
  const old = (body: object) => call('POST', '/shoal/v1/client-certificate', { days: 1, ...body });
  t.match(await old(VIEWER), { status: 400 }, 'the older route ignores no role');
  t.strictSame(backend.credentials(), []);

  t.match(await old({ name: 'ci' }), { status: 201, body: { keyPem: String } });
  await call('POST', PATH, { ...deployer, grants: ['cap=cap_net_raw'] });
  t.match((await call('GET', PATH)).body, [{ role: 'admin' }, { grants: ['cap=NET_RAW'] }]);
  t.match(await call('DELETE', `${PATH}/ci`), {
    status: 400,
    text: /ambiguous: give one of the ids credential1, credential2"/,
  });
  t.match(await call('DELETE', `${PATH}/credential1`), { status: 204 });
  t.match(await call('DELETE', `${PATH}/ci`), { status: 204 });
  t.match(await call('DELETE', `${PATH}/ci`), { status: 404 });
  t.match(await old({ name: 'local' }), { status: 201 }, 'the older route takes any name');
});

t.test('repeating `access ssh-key` prints the same line, and issues nothing', async (t) => {
  const { socketPath, backend } = await serve(t);
  const file = join(temporaryFolder(t), 'key.pub');
  const issue = (key: string, ...flags: string[]) => {
    writeFileSync(file, `ssh-ed25519 ${ed25519Key(key)} me@host\n`);
    const common = [
      'access',
      'ssh-key',
      '--socket',
      socketPath,
      '--name',
      'ci',
      '--role',
      'deployer',
    ];
    return startShoal([...common, ...flags, file]).finished;
  };
  const { stdout } = await issue('AAAA', '--stack', 'shop', '--stack', 'blog');
  t.match(stdout, /^restrict,/);
  t.equal((await issue('AAAA', '--stack', 'blog', '--stack', 'shop')).stdout, stdout);
  t.match(await issue('AAAA', '--stack', 'shop'), {
    code: 1,
    stderr: /different permissions: run 'shoal access revoke /,
  });
  t.equal(backend.credentials().length, 1);
  await issue('BBBB', '--stack', 'shop');
  t.equal(backend.credentials().length, 2, 'a successor may have the same name');
});

t.test('a revocation takes a whole name, or an id as it is listed', async (t) => {
  const { call, backend } = await serve(t);
  const [first, second] = ['ad'.padEnd(25, '0'), 'ad'.padEnd(25, '1')];
  for (const [id, name] of [
    [first, 'ci'],
    [second, 'cd'],
    ['other', 'ad'],
  ] as const)
    backend.credentialRows.set(id, { ...ADMIN_RIGHTS, id, name, kind: 'ssh', createdAtMs: 0 });
  const revoke = async (ref: string) => (await call('DELETE', `${PATH}/${ref}`)).status;
  t.equal(await revoke('ad'), 204);
  t.equal(await revoke(second), 204);
  for (const ref of ['ad', 'c', first.slice(0, 11)]) t.equal(await revoke(ref), 404, ref);
  t.equal(await revoke(first.slice(0, 12)), 204);
  t.strictSame(backend.credentials(), []);
});

t.test('a login narrows its connection for good, and a revocation closes it', async (t) => {
  const { call, socketPath } = await serve(t);
  const { id } = (await call('POST', PATH, VIEWER)).body as { id: string };
  const made = await call('POST', PATH, { ...VIEWER, kind: 'certificate', days: 1 });
  const logIn = async (query: string) => {
    const send = connectOnce(socketPath);
    t.match(await send('POST', `${SSH_LOGIN_PATH}?${query}`), { status: 204 });
    return send;
  };
  const viewer = await logIn(`credential=${id}`);
  t.match(await viewer('GET', '/nodes'), { status: 200 });
  for (const path of [PATH, '/shoal/v1/client-certificate', `${SSH_LOGIN_PATH}?user=root`])
    t.match(await viewer('POST', path), { status: 403, text: /viewer/ }, path);
  const admin = await logIn('user=anna&from=192.0.2.7');
  t.match(await admin('GET', PATH), { status: 200 });
  t.match(await admin('POST', `${SSH_LOGIN_PATH}?user=bob`), { status: 409 });
  t.match(await call('POST', `${SSH_LOGIN_PATH}?credential=`), { status: 400 });

  const { response } = await viewer('GET', '/events', false);
  const closed = new Promise((resolve) => response.on('error', resolve).resume());
  await call('DELETE', `${PATH}/${id}`);
  // Both timers are this process's, so their order holds on a starved machine too.
  const late = delay(900).then(() => delay(100, 'open'));
  t.not(await Promise.race([closed, late]), 'open');
  for (const other of [id, 'unknown', (made.body as { id: string }).id])
    t.match(await (await logIn(`credential=${other}`))('GET', '/v1.99/nodes'), {
      status: 403,
      text: /is revoked, expired or unknown/,
    });
});

t.test('the forced command of an ssh key', { timeout: 120_000 }, async (t) => {
  const { call, socketPath } = await serve(t);
  const { id } = (await call('POST', PATH, VIEWER)).body as { id: string };
  const force = (socket: string) => {
    const [program = '', ...words] = shoalCommand;
    const env = { ...process.env, SSH_ORIGINAL_COMMAND: 'shoal dial-stdio' };
    return spawn(program, [...words, 'dial-stdio', '--credential', id, '--socket', socket], {
      env,
    });
  };
  const get = (path: string) => `GET ${path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`;
  const asDocker = async (socket: string, path: string) => {
    const child = force(socket);
    child.stdin.on('error', () => {}).write(get(path));
    const outputs = [text(child.stdout), text(child.stderr), once(child, 'exit')] as const;
    const [stdout, stderr, [code]] = await Promise.all(outputs);
    return { stdout, stderr, code };
  };
  t.match(await asDocker(socketPath, '/nodes'), { code: 0, stdout: /^HTTP\/1.1 200 .*mn1/s });
  t.match(await asDocker(socketPath, PATH), { code: 0, stdout: /^HTTP\/1.1 403 / });

  const child = force(socketPath);
  const input = new PassThrough();
  const tunnel = new Tunnel(input, child.stdin);
  await awaitGreeting(child.stdout);
  child.stdout.pipe(input);
  const stream = tunnel.connect();
  stream.write(get(PATH));
  t.match(await text(stream), /^HTTP\/1.1 403 /);
  child.stdin.end();
  await once(child, 'exit');

  const seen: string[] = [];
  const other = createServer(({ url = '' }, response) => {
    seen.push(url.replace(/\?.*/, ''));
    response.writeHead(204).end();
  });
  const otherPath = join(temporaryFolder(t), 'other.sock');
  await once(other.listen(otherPath), 'listening');
  t.teardown(() => other.close());
  t.match(await asDocker(otherPath, '/nodes'), { code: 1, stderr: /cannot restrict this ssh key/ });
  t.strictSame(seen, [SSH_LOGIN_PATH], "a server without roles gets none of the client's bytes");
});
