import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer, type RequestListener, setGlobalProxyFromEnv } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import t, { type Test } from 'tap';
import { dialOutbound } from '../../../src/base/io/dial-outbound.ts';
import { downloadFile } from '../../../src/base/io/download.ts';
import { asText, sendRequest } from '../../../src/base/io/http-request.ts';
import { findProxy } from '../../../src/base/proxy-variables.ts';
import { issue } from '../../support/certificates.ts';
import {
  listenOnLoopback,
  setProxyVariables,
  startForwardProxy,
  stubLookups,
} from '../../support/forward-proxy.ts';
import { skipUnless } from '../../support/prerequisites.ts';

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

t.test(
  "a server's handshake may arrive before the request",
  { skip: skipUnless('openssl') },
  async (t) => {
    const { certificate: cert, key } = issue(t.testdir(), 'server', { names: ['a.test'] });
    const source = `const { parentPort, workerData } = require('node:worker_threads');
    const server = require('node:https').createServer(workerData, (_, response) => response.end('ok'));
    server.listen(0, '127.0.0.1', () => parentPort.postMessage(server.address().port));`;
    const server = new Worker(source, { eval: true, workerData: { cert, key } });
    t.teardown(() => server.terminate());
    const [port] = await once(server, 'message');
    // This thread stalls after its ClientHello, as on a busy host.
    const stall = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500);
    subscribe('http.client.request.created', stall);
    t.teardown(() => unsubscribe('http.client.request.created', stall));
    const request = { ...PATIENT, ca: cert, servername: 'a.test' };
    t.equal((await sendRequest(`https://127.0.0.1:${port}`, request, asText(9))).text, 'ok');
  },
);

t.test('a tunnel takes a split head, and refuses other protocols', async (t) => {
  const { proxy } = await serve(t, () => {});
  const open = (...parts: string[]) => {
    proxy.server.removeAllListeners('connect').on('connect', async (_, socket) => {
      for (const part of parts) await delay(20, socket.on('error', () => {}).write(part));
      socket.end();
    });
    const through = findProxy(new URL('https://a.test'), { HTTPS_PROXY: proxy.url });
    return dialOutbound({ address: 'a.test', port: 443 }, through, new AbortController().signal);
  };
  t.equal(await text(await open('HTTP/1.0 20', '0 OK\r\n\r', '\nearly', ' bytes')), 'early bytes');
  for (const reply of ['', 'SSH-2.0\r\n\r\n', `HTTP/1.1 200 ${'a'.repeat(20_000)}`])
    await t.rejects(open(reply), { message: /opened no tunnel/ });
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
