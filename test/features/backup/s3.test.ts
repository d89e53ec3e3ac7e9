import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, STATUS_CODES } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { findProxy } from '../../../src/base/proxy-variables.ts';
import { describeProxy, findEndpoint } from '../../../src/features/backup/core/restic-proxy.ts';
import { setProxyVariables } from '../../support/forward-proxy.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { TOOLS_CACHE } from '../../support/tools.ts';
import { options, RESTIC, setUp } from './support/repository.ts';

const CURRENT = join(TOOLS_CACHE, 'restic/bin/restic');
const s3 = { accessKeyId: 'id', secretAccessKey: 'secret' };
const BAD_KEY =
  '<Error><Code>InvalidAccessKeyId</Code><Message>The Access Key Id you provided does not exist in our records.</Message></Error>';

async function serve(t: Test, respond: (request: IncomingMessage) => readonly [number, string]) {
  const server = createServer((request, response) => {
    const [status, body] = respond(request);
    response.writeHead(status, { connection: 'close' }).end(body);
  });
  server.on('connect', (request, socket) => {
    const [status] = respond(request);
    socket.on('error', () => {}).end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n\r\n`);
  });
  server.listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** A documentation address (RFC 5737), which only the proxy is asked for. */
const REMOTE = '203.0.113.1';
const LOGIN = "me:it's p@ss";
const TOKEN = Buffer.from(LOGIN).toString('base64');

for (const [name, restic] of [
  ["the host's restic", RESTIC],
  ['the current restic', CURRENT],
] as const) {
  const needs = { ...options(), skip: skipUnless('root', 'restic', restic) };

  t.test(`${name} reports a rejected key without waiting for its time limit`, needs, async (t) => {
    const { open, wrapRestic } = setUp(t);
    wrapRestic(`exec ${restic} "$@"`);
    const address = await serve(t, () => [403, BAD_KEY]);
    await t.rejects(
      open({ repository: `s3:http://${address}/backups`, s3 }).awaitUnlocked(),
      /^the S3 server rejected the key \(Access Key Id .*--s3-credentials$/,
    );
  });

  t.test(`${name} uses the agent's proxy, and no error has its login`, needs, async (t) => {
    const { open, wrapRestic } = setUp(t);
    wrapRestic(`exec ${restic} "$@"`);
    const requests = new Set<string>();
    const address = await serve(t, ({ method, url, headers }) => {
      const login = headers['proxy-authorization'];
      requests.add(`${method} ${url} ${login}`);
      if (method === 'CONNECT') return [407, ''];
      const message = `The specified bucket does not exist for ${login}`;
      return [400, `<Error><Code>Echo</Code><Message>${message}</Message></Error>`];
    });
    const proxy = `http://${LOGIN}@${address}`;
    setProxyVariables(t, { https_proxy: proxy, HTTP_PROXY: proxy });
    const probe = (repository: string) => open({ repository, s3 }).probe();
    await t.rejects(probe(`s3:${REMOTE}/backups`), /^the HTTP proxy rejected the login/);
    await t.rejects(probe(`s3:http://${REMOTE}/backups`), /for Basic \[redacted\]$/);
    t.strictSame(
      [...requests],
      [
        `CONNECT ${REMOTE}:443 Basic ${TOKEN}`,
        `GET http://${REMOTE}/backups/?location= Basic ${TOKEN}`,
      ],
    );
  });
}

t.test(
  'only a remote S3 repository gets the proxy, and not as an argument',
  options(),
  async (t) => {
    const { open, path, wrapRestic } = setUp(t);
    wrapRestic('{ echo "$@"; env; } >"$(dirname "$0")/seen"');
    setProxyVariables(t, { HTTPS_PROXY: 'me:hunter2@proxy.test:3128', no_proxy: '203.0.113.2' });
    const listProxyLines = async (repository: string) => {
      await open({ repository, s3 }).removeStaleLocks();
      const lines = readFileSync(join(path, '../seen'), 'utf8').split('\n');
      return lines.filter((line) => /_proxy=|hunter2/i.test(line)).sort();
    };
    t.strictSame(await listProxyLines(`s3:${REMOTE}/b`), [
      'HTTPS_PROXY=http://me:hunter2@proxy.test:3128',
      'HTTP_PROXY=http://me:hunter2@proxy.test:3128',
      'NO_PROXY=203.0.113.2',
      'no_proxy=203.0.113.2',
    ]);
    for (const direct of [path, 's3:203.0.113.2/b', 's3:127.0.0.1:9000/b', `s3:http://${REMOTE}/b`])
      t.strictSame(await listProxyLines(direct), [], direct);
  },
);

t.test('the endpoint has the scheme that restic uses', async (t) => {
  for (const [repository, origin] of [
    ['s3:s3.test/b/prefix', 'https://s3.test'],
    ['s3:https://s3.test:9000/b', 'https://s3.test:9000'],
    ['s3:http://[2001:db8::1]:9000/b', 'http://[2001:db8::1]:9000'],
    ['s3:s3.test:port/b', undefined],
    ['sftp:me@nas.test:b', undefined],
  ] as const)
    t.equal(findEndpoint(repository)?.origin, origin, repository);
});

t.test("the proxy's URL is encoded for restic, and its login is a secret", async (t) => {
  const describe = (value: string, env = {}) =>
    describeProxy(findProxy(new URL('https://s3.test'), { HTTPS_PROXY: value })!, env);
  const plain = describe('https://[2001:db8::1]', { NO_PROXY: 'a', no_proxy: 'b' });
  t.has(plain.variables, {
    HTTPS_PROXY: 'https://[2001:db8::1]:443',
    NO_PROXY: 'a',
    no_proxy: 'a',
  });
  t.strictSame(plain.secrets, []);
  const { variables, secrets } = describe('http://me:a^:b@proxy.test');
  t.has(variables, { HTTP_PROXY: 'http://me:a%5E%3Ab@proxy.test:80', NO_PROXY: '' });
  t.strictSame(secrets, [btoa('me:a^:b'), 'me:a^:b', 'me:a%5E%3Ab']);
});
