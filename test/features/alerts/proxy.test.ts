import dns from 'node:dns';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import { findProxy, isReachable } from '../../../src/base/io/outbound-proxy.ts';
import { deliver } from '../../../src/features/alerts/node/deliver.ts';
import {
  listenOnLoopback,
  setProxyVariables,
  startForwardProxy,
  stubLookups,
} from '../../support/forward-proxy.ts';
import { freePort } from '../../support/free-port.ts';
import { useVirtualClock } from '../../support/virtual-clock.ts';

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

t.test('a local receiver, or one in NO_PROXY, is reached directly', async (t) => {
  const { port, proxy, received } = await setUp(t);
  for (const value of [proxy.url, 'ftp://invalid']) {
    process.env['http_proxy'] = value;
    for (const host of ['127.0.0.1', 'nas.example.test'])
      t.equal(await send(`http://${host}:${port}/`), '', host);
  }
  t.equal(received.filter((one) => 'login' in one && one.login === undefined).length, 4);
  process.env['no_proxy'] = 'hook.test';
  t.equal(await send('https://hook.test/'), 'the host name does not resolve');
  t.strictSame(proxy.requests, []);
});

t.test('the addresses of a name decide whether it is local', async (t) => {
  stubLookups(t, { 'lan.test': '192.168.1.9', 'public.test': '203.0.113.9' });
  const isProxied = async (host: string) =>
    (await findProxy(new URL(`https://${host}`), {
      HTTPS_PROXY: 'proxy.test',
      SHOAL_FORCE_PROXY: '1',
    })) !== undefined;
  for (const host of ['lan.test', 'nas', '10.0.0.1', '[::1]']) t.notOk(await isProxied(host), host);
  for (const host of ['public.test', 'unknown.test', '203.0.113.9', '[2001:db8::1]'])
    t.ok(await isProxied(host), host);
});

t.test('a server that is reachable stays direct, unless the proxy is forced', async (t) => {
  stubLookups(t, { 'open.test': '203.0.113.1', 'blocked.test': '203.0.113.2' });
  const probes: string[] = [];
  const find = (host: string, env = {}) =>
    findProxy(
      new URL(`https://${host}`),
      { HTTPS_PROXY: 'proxy.test', ...env },
      async (addresses, port) => {
        probes.push(`${addresses}:${port}`);
        return host === 'open.test';
      },
    );
  t.has(await find('open.test', { SHOAL_FORCE_PROXY: '1' }), { host: 'proxy.test' });
  for (const _ of [1, 2]) t.has(await find('blocked.test:8443'), { host: 'proxy.test' });
  t.strictSame(probes, ['203.0.113.2:8443'], 'a failed probe is not repeated');
  for (const env of [{}, { SHOAL_FORCE_PROXY: '0' }, { HTTPS_PROXY: 'ftp://invalid' }])
    t.equal(await find('open.test', env), undefined);
});

t.test('one address that accepts a connection makes a server reachable', async (t) => {
  const port = await listenOnLoopback(t, createServer());
  t.ok(await isReachable(['127.0.0.2', '127.0.0.1'], port));
  t.notOk(await isReachable(['127.0.0.2'], port));
});

t.test('a lookup that hangs is not repeated, and leaves the name to the proxy', async (t) => {
  const clock = useVirtualClock(t);
  const lookups = t.capture(dns, 'lookup');
  const find = () => findProxy(new URL('https://slow.test'), { HTTPS_PROXY: 'proxy.test' });
  const startMs = clock.nowMs;
  t.has([await find(), await find()], [{ host: 'proxy.test' }, { host: 'proxy.test' }]);
  t.strictSame([lookups().length, clock.nowMs - startMs], [1, 6000]);
});

t.test('an error names the variable and the cause, but no login or URL', async (t) => {
  const { proxy, received } = await setUp(t);
  const closed = `127.0.0.1:${await freePort()}`;
  for (const [value, what] of [
    [proxy.address, 'needs a user name and password (status 407)'],
    [`ann:wrong@${proxy.address}`, 'rejected the user name or password (status 407)'],
    [`ann:p%40ss@${closed}`, 'refused the connection'],
    ['ann:p%40ss@typo.test', 'has a host name that does not resolve'],
    [`https://ann:p%40ss@${proxy.address}`, 'cannot be used (ERR_SSL_WRONG_VERSION_NUMBER)'],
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
  t.equal(await send('https://hook.test/'), 'the proxy in HTTPS_PROXY closed the connection');
  server.once('connect', (_, socket) => socket.end('SSH-2.0\r\n'));
  t.match(await send('https://hook.test/'), /^the proxy in HTTPS_PROXY cannot be used \(HPE_/);
  const stop = new AbortController();
  const closed = new Promise((resolve) =>
    server.once('connect', (_, socket) => {
      socket.on('end', resolve).resume();
      stop.abort();
    }),
  );
  t.match(await send('https://hook.test/', stop.signal), /^no response/);
  await closed;
});
