import { once } from 'node:events';
import { createServer, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http';
import { createServer as createH2cServer } from 'node:http2';
import { type AddressInfo, createServer as createTcpServer, type Server } from 'node:net';
import t, { type Test } from 'tap';
import { askTask } from '../../../src/agent/readiness/ask-task.ts';
import { openTcpClientInNetns } from '../../../src/dataplane/io/index.ts';
import type { TaskProbe } from '../../../src/runtime/index.ts';

type Application = (request: IncomingMessage) => [number, OutgoingHttpHeaders?];

async function listen(t: Test, server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  return (server.address() as AddressInfo).port;
}

const serve = (t: Test, respond: Application) =>
  listen(
    t,
    createServer((request, response) => response.writeHead(...respond(request)).end()),
  );

const visitor = { host: 'shop.test', scheme: 'https' } as const;
const ask = (port: number, probe: Partial<TaskProbe> = {}) =>
  askTask(
    { kind: 'http', port, path: '/', visitor, timeoutMs: 20_000, ...probe },
    '127.0.0.1',
    () => openTcpClientInNetns(undefined, '127.0.0.1'),
  );

t.test('a probe is answered only in its protocol', async (t) => {
  const http = await serve(t, () => [418]);
  const h2c = await listen(
    t,
    createH2cServer().on('sessionError', () => undefined),
  );
  const kind = 'h2c';
  t.strictSame(await Promise.all([ask(http), ask(h2c, { kind }), ask(http, { kind }), ask(h2c)]), [
    418,
    'accepted',
    'silent',
    'silent',
  ]);
});

t.test("probes and checks carry the proxy's headers", async (t) => {
  const seen: object[] = [];
  const port = await serve(t, ({ headers }) => [seen.push({ ...headers }) && 200]);
  await ask(port);
  await ask(port, { status: [[200, 299]] });
  const expected = {
    host: 'shop.test',
    accept: '*/*',
    connection: 'close',
    'user-agent': 'shoal-check',
    'x-forwarded-for': '127.0.0.1',
    'x-forwarded-host': 'shop.test',
    'x-forwarded-proto': 'https',
    'x-real-ip': '127.0.0.1',
  };
  t.strictSame(seen, [expected, expected]);
});

t.test('a check falls back to the default virtual host, but hides no server error', async (t) => {
  for (const [ofSite, direct, expected] of [
    [404, 200, 200],
    [400, 404, 400],
    [500, 301, 500],
  ] as const) {
    const port = await serve(t, ({ headers }) => [headers.host === 'shop.test' ? ofSite : direct]);
    t.equal(await ask(port, { status: [[200, 399]] }), expected);
  }
});

t.test('redirects are followed within the route', async (t) => {
  const always =
    (location: string): Application =>
    () => [302, { location }];
  const toLogin =
    (status: number): Application =>
    ({ url }) =>
      url === '/' ? [302, { location: 'login?next=/' }] : [status];
  const plain = { visitor: { ...visitor, scheme: 'http' } } as const;
  const rows: [string, Application, number | string, Partial<TaskProbe>?][] = [
    ['a login page', toLogin(200), 302],
    ['a broken login page', toLogin(500), 500],
    ['a page of another service', toLogin(404), 302],
    ['a loop', always('/'), 'loop'],
    ['an application that ignores the scheme', always('https://shop.test/'), 'loop'],
    ['one that insists on HTTP', always('http://SHOP.test:80/'), 'loop'],
    ['a growing loop', ({ url }) => [302, { location: `/login?next=${url}` }], 'loop'],
    [
      'a cookie test',
      ({ headers }) =>
        headers.cookie === 'a=1' ? [200] : [302, { location: '/', 'set-cookie': 'a=1; Path=/' }],
      302,
    ],
    ['HTTPS at a CDN', always('https://shop.test/'), 302, plain],
    ['another host', always('https://www.shop.test/'), 302],
    ['another route', always('/api-docs'), 302, { path: '/api' }],
    ['an invalid target', always('https://['), 302],
    ['no target', () => [302], 302],
  ];
  for (const [name, respond, expected, probe] of rows)
    t.equal(await ask(await serve(t, respond), probe), expected, name);
});

t.test('a cookie that cannot be sent back does not throw', async (t) => {
  const text = 'HTTP/1.1 302 Found\r\nLocation: /\r\nSet-Cookie: a=\0\r\n\r\n';
  const server = createTcpServer((socket) =>
    socket.on('error', () => undefined).once('data', () => socket.end(text)),
  );
  t.equal(await ask(await listen(t, server)), 302);
});
