import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import { deliver } from '../../../src/features/alerts/node/deliver.ts';
import {
  listenOnLoopback,
  setProxyVariables,
  startForwardProxy,
  stubLookups,
} from '../../support/forward-proxy.ts';
import { freePort } from '../../support/free-port.ts';

const send = async (url: string, signal = new AbortController().signal) =>
  (await deliver(url, { headers: {}, body: 'alert' }, signal)).error;

async function setUp(t: Test) {
  stubLookups(t, { 'nas.example.test': '127.0.0.1' });
  const received: object[] = [];
  const receiver = createServer(async (request, response) => {
    const { host, authorization, 'proxy-authorization': login } = request.headers;
    received.push({ host, authorization, login, url: request.url, body: await text(request) });
    response.end();
  });
  const port = await listenOnLoopback(t, receiver);
  const proxy = await startForwardProxy(t, port);
  setProxyVariables(t, { http_proxy: proxy.url, HTTPS_PROXY: proxy.url });
  return { port, proxy, received };
}

t.test('a proxy forwards a plain request, with a login for each of the two', async (t) => {
  const { proxy, received } = await setUp(t);
  t.equal(await send('http://bob:token@hook.test/topic?a=b'), '');
  t.strictSame(proxy.requests, ['POST http://hook.test/topic?a=b']);
  const authorization = `Basic ${btoa('bob:token')}`;
  t.strictSame(received, [
    { host: 'hook.test', authorization, login: undefined, url: '/topic?a=b', body: 'alert' },
  ]);
});

t.test('only loopback and the hosts in NO_PROXY are reached directly', async (t) => {
  const { port, proxy, received } = await setUp(t);
  const lan = `http://nas.example.test:${port}/`;
  t.equal(await send(lan), '');
  t.strictSame(
    proxy.requests.splice(0),
    [`POST ${lan}`],
    'although it accepts a direct connection',
  );
  process.env['no_proxy'] = 'example.test';
  for (const value of [proxy.url, 'ftp://invalid']) {
    process.env['http_proxy'] = value;
    for (const url of [lan, `http://127.0.0.1:${port}/`]) t.equal(await send(url), '', url);
  }
  t.strictSame([received.length, proxy.requests], [5, []]);
});

t.test('an error names the variable and the cause, but no login or URL', async (t) => {
  const { proxy, received } = await setUp(t);
  const closed = `127.0.0.1:${await freePort()}`;
  for (const [value, what] of [
    [proxy.address, 'needs a user name and password (status 407)'],
    [`ann:wrong@${proxy.address}`, 'rejected the user name or password (status 407)'],
    [`ann:p%40ss@${closed}`, 'refused the connection'],
    ['ann:p%40ss@typo.test', 'has a host name that does not resolve'],
    [`https://ann:p%40ss@${proxy.address}`, 'does not use TLS: write its URL with http://'],
  ] as const) {
    Object.assign(process.env, { http_proxy: value, HTTPS_PROXY: value });
    t.equal(await send('http://hook.test/hidden'), `the proxy in http_proxy ${what}`);
    t.equal(await send('https://hook.test/hidden'), `the proxy in HTTPS_PROXY ${what}`);
  }
  Object.assign(process.env, { http_proxy: proxy.url, HTTPS_PROXY: proxy.url });
  for (const [status, what] of [
    [401, 'rejected the user name or password'],
    [403, 'refused to connect to the server'],
    [503, 'could not reach the server'],
  ] as const) {
    proxy.refusal = status;
    t.equal(
      await send('https://hook.test/hidden'),
      `the proxy in HTTPS_PROXY ${what} (status ${status})`,
    );
    t.equal(
      await send('http://hook.test/hidden'),
      `the receiver or the proxy in http_proxy responded with status ${status}`,
    );
  }
  t.strictSame(received, []);
});

t.test('a delivery ends, and closes its connection, whatever the proxy does', async (t) => {
  const { server } = (await setUp(t)).proxy;
  server.removeAllListeners('connect').once('connect', (_, socket) => socket.end());
  const noTunnel = 'the proxy in HTTPS_PROXY opened no tunnel: check that it is an HTTP proxy';
  t.equal(await send('https://hook.test/'), noTunnel);
  server.once('connect', (_, socket) => socket.end('SSH-2.0\r\n\r\n'));
  t.equal(await send('https://hook.test/'), noTunnel);
  const stop = new AbortController();
  const closed = new Promise((resolve) =>
    server.once('connect', (_, socket) => {
      socket.on('end', resolve).resume();
      stop.abort();
    }),
  );
  t.match(await send('https://hook.test/', stop.signal), /was cancelled/);
  await closed;
});
