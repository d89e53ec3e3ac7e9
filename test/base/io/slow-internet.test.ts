/** Every kind of outbound connection, to a dual-stack name whose IPv6 is black-holed, with real sockets in a namespace. */
import { execFileSync } from 'node:child_process';
import dns from 'node:dns';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer as createHttpServer, type RequestListener } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { connect, isIP } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { openPullProxy } from '../../../src/agent/host/pull-proxy.ts';
import { dialPeer } from '../../../src/base/io/dial-peer.ts';
import { downloadFile } from '../../../src/base/io/download.ts';
import { INTERNET_REQUEST_MS } from '../../../src/base/io/http-request.ts';
import { Throttle } from '../../../src/base/io/throttle.ts';
import { openTcpConnection } from '../../../src/cli/client/tcp-connection.ts';
import { deliver } from '../../../src/features/alerts/node/deliver.ts';
import { readAcmeSettings } from '../../../src/features/https/acme/core/settings.ts';
import { AcmeClient } from '../../../src/features/https/acme/io/client.ts';
import { issue } from '../../support/certificates.ts';
import {
  listenOnLoopback,
  setProxyVariables,
  startForwardProxy,
} from '../../support/forward-proxy.ts';
import { enterNewNetns, ip } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root', 'nft', 'openssl');
const NAME = 'dual.test';
const PULL_PROXY_PORT = 3128;
const DIRECTORY = JSON.stringify({
  newNonce: 'https://dual.test',
  newAccount: 'https://dual.test',
  newOrder: 'https://dual.test',
});
/** Drops all of IPv6, and the SYNs of each connection's first 1.5 s, so that a handshake takes 2 s or more. */
const RULES = `table inet slow {
  set seen { type inet_service; flags dynamic,timeout; timeout 30s; }
  set young { type inet_service; flags dynamic,timeout; timeout 1500ms; }
  chain input {
    type filter hook input priority 0
    meta nfproto ipv6 drop
    tcp flags syn tcp sport != @seen add @seen { tcp sport } add @young { tcp sport }
    tcp flags syn tcp sport @young drop
  }
}`;

t.test('outbound connections survive a slow link and a dead family', { skip }, async (t) => {
  enterNewNetns();
  ip('link', 'set', 'lo', 'up');
  execFileSync('nft', ['-f', '-'], { input: RULES });
  const folder = t.testdir();
  const root = issue(folder, 'ca');
  writeFileSync(join(folder, 'ca.pem'), root.certificate);
  const { certificate: cert, key } = issue(folder, 'server', { by: root, names: [NAME] });
  const respond: RequestListener = (_, response) => response.end(DIRECTORY);
  const plain = await listenOnLoopback(t, createHttpServer(respond));
  const secure = await listenOnLoopback(t, createHttpsServer({ cert, key }, respond));
  const proxies = {
    plain: await startForwardProxy(t, plain),
    tls: await startForwardProxy(t, secure),
  };
  t.teardown(await openPullProxy(PULL_PROXY_PORT, new Throttle(1e9)));
  const { signal } = new AbortController();

  /** The working address comes between two dead ones. */
  const addresses = ['::1', '127.0.0.1', '2001:db8::1'];
  let resolvable = NAME;
  const { lookup } = dns;
  t.capture(dns, 'lookup', (name, options, done) => {
    if (isIP(name)) return lookup(name, options, done);
    const found = addresses.map((address) => ({ address, family: isIP(address) }));
    done(name === resolvable ? null : new Error(`${name} does not resolve`), found);
  });

  const clients = {
    alert: async () => (await deliver(`http://${NAME}:${plain}/`, undefined, signal)).error === '',
    async download() {
      const limits = { timeoutMs: INTERNET_REQUEST_MS, bytesMax: 1_000 };
      return `${await downloadFile(new URL(`http://${NAME}:${plain}/`), limits)}` === DIRECTORY;
    },
    async issuer() {
      const settings = readAcmeSettings({}, `https://${NAME}:${secure}/`, () => undefined);
      await new AcmeClient({ ...settings, rootPem: root.certificate }, signal).connect(() => {});
      return true;
    },
    async cli() {
      const tls = { folder, verifies: true };
      const socket = await openTcpConnection(
        { kind: 'tcp', host: NAME, port: secure, tls },
        60_000,
      );
      socket.write('GET / HTTP/1.0\r\n\r\n');
      return (await text(socket)).endsWith(DIRECTORY);
    },
    async pull() {
      const socket = connect(PULL_PROXY_PORT, '127.0.0.1');
      socket.write(`CONNECT ${NAME}:${secure} HTTP/1.1\r\nHost: x\r\n\r\n`);
      const [reply] = await once(socket, 'data');
      socket.destroy();
      return `${reply}`.startsWith('HTTP/1.1 200');
    },
  };
  const runAll = (how: string) =>
    Promise.all(
      Object.entries(clients).map(async ([name, run]) => t.ok(await run(), `${name}, ${how}`)),
    );

  setProxyVariables(t, {});
  const [peer] = await Promise.all([
    dialPeer({ address: NAME, port: plain }, { signal }),
    runAll('direct'),
  ]);
  t.equal(peer.remoteAddress, '127.0.0.1');
  peer.destroy();

  // Only the proxy knows the servers, and its own name has the same addresses.
  resolvable = 'proxy.test';
  const named = ({ url }: { url: string }) => url.replace('127.0.0.1', resolvable);
  Object.assign(process.env, { HTTP_PROXY: named(proxies.plain), HTTPS_PROXY: named(proxies.tls) });
  await runAll('through a proxy');
  t.strictSame(proxies.plain.requests, Array(2).fill(`GET http://${NAME}:${plain}/`));
  t.strictSame(proxies.tls.requests, Array(3).fill(`CONNECT ${NAME}:${secure}`));
});
