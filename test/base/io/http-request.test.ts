import { once } from 'node:events';
import { createServer, type RequestListener, setGlobalProxyFromEnv } from 'node:http';
import t, { type Test } from 'tap';
import { downloadFile } from '../../../src/base/io/download.ts';
import { asText, sendRequest } from '../../../src/base/io/http-request.ts';
import { findProxy } from '../../../src/base/proxy-variables.ts';
import {
  listenOnLoopback,
  setProxyVariables,
  startForwardProxy,
  stubLookups,
} from '../../support/forward-proxy.ts';

const PATIENT = { timeoutMs: 30_000 };

async function serve(t: Test, listener: RequestListener) {
  stubLookups(t);
  const port = await listenOnLoopback(t, createServer(listener));
  return { url: `http://127.0.0.1:${port}`, proxy: await startForwardProxy(t, port) };
}

t.test('a body above the limit is dropped or cut', async (t) => {
  const { url } = await serve(t, (_, response) => response.end('abcdef'));
  const read = async (...limit: Parameters<typeof asText>) =>
    (await sendRequest(url, PATIENT, asText(...limit))).text;
  t.strictSame(
    [await read(6), await read(5), await read(5, { keepsStart: true })],
    ['abcdef', '', 'abcde'],
  );
});

t.test('a request ends, whatever the server does', async (t) => {
  const { url } = await serve(t, ({ url, socket }, response) => {
    if (url === '/upgrade')
      socket.end('HTTP/1.1 101 X\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n');
    if (url === '/cut') socket.end('HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc');
    if (url === '/endless') response.write('a');
  });
  await t.rejects(sendRequest(`${url}/upgrade`, PATIENT, asText(9)), /connection was closed/);
  await t.rejects(sendRequest(`${url}/cut`, PATIENT, asText(9)), { code: 'ECONNRESET' });
  for (const path of ['silent', 'endless'])
    await t.rejects(
      sendRequest(`${url}/${path}`, { timeoutMs: 100 }, asText(9)),
      /no response within/,
    );
});

t.test('a tunnel that never opens is closed at the time limit', async (t) => {
  const { proxy } = await serve(t, () => {});
  const connected = once(proxy.server.removeAllListeners('connect'), 'connect');
  const url = new URL('https://a.test');
  const request = { timeoutMs: 1_000, proxy: findProxy(url, { HTTPS_PROXY: proxy.url }) };
  const rejected = t.rejects(sendRequest(url, request, asText(9)), /no response within/);
  const [, socket] = await connected;
  await Promise.all([rejected, once(socket.resume(), 'end')]);
});

t.test('a request without a proxy is direct, even with NODE_USE_ENV_PROXY', async (t) => {
  const { url, proxy } = await serve(t, (_, response) => response.end('ok'));
  t.teardown(setGlobalProxyFromEnv({ HTTP_PROXY: proxy.url }));
  t.has(await sendRequest(url, PATIENT, asText(9)), { text: 'ok' });
  t.strictSame(proxy.requests, []);
});

t.test('a download chooses its proxy again after each redirect', async (t) => {
  const { url, proxy } = await serve(t, ({ url: path = '' }, response) => {
    const location = { '/moved': 'http://cdn.test/file', '/loop': '/loop' }[path];
    response.writeHead(location ? 302 : path === '/file' ? 200 : 404, location ? { location } : {});
    response.end('bytes');
  });
  setProxyVariables(t, { HTTP_PROXY: proxy.url });
  const get = (path: string, bytesMax = 9) =>
    downloadFile(new URL(path, url), { ...PATIENT, bytesMax });
  t.equal(String(await get('/moved')), 'bytes');
  t.strictSame(proxy.requests, ['GET http://cdn.test/file']);
  await t.rejects(get('/loop'), /redirects too often/);
  await t.rejects(get('/absent'), /status 404/);
  await t.rejects(get('/file', 4), /exceeds 4 bytes/);
});
