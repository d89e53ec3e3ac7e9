import { createServer } from 'node:https';
import type { TLSSocket } from 'node:tls';
import t from 'tap';
import { readAcmeSettings } from '../../../../src/features/https/acme/core/settings.ts';
import { AcmeClient } from '../../../../src/features/https/acme/io/client.ts';
import { issue } from '../../../support/certificates.ts';
import {
  listenOnLoopback,
  setProxyVariables,
  startForwardProxy,
  stubLookups,
} from '../../../support/forward-proxy.ts';
import { skipUnless } from '../../../support/prerequisites.ts';

const skip = skipUnless('openssl');

t.test('the issuer is reached through a tunnel, and verified', { skip }, async (t) => {
  stubLookups(t);
  const folder = t.testdir();
  const root = issue(folder, 'root');
  const { certificate: cert, key } = issue(folder, 'ca', { by: root, names: ['ca.test'] });
  const received: unknown[] = [];
  const issuer = createServer({ cert, key }, ({ headers, socket, url }, response) => {
    const { servername } = socket as TLSSocket;
    received.push([servername, headers.host, url, headers['proxy-authorization']]);
    const base = 'https://ca.test';
    response.end(JSON.stringify({ newNonce: base, newAccount: base, newOrder: base }));
  });
  const proxy = await startForwardProxy(t, await listenOnLoopback(t, issuer));
  setProxyVariables(t, { https_proxy: proxy.url });
  const connect = (host: string, trust: object = { rootPem: root.certificate }) => {
    const labels = { 'shoal.acme.directory': `https://${host}/dir` };
    const settings = { ...readAcmeSettings(labels, 'none', () => undefined), ...trust };
    return new AcmeClient(settings, new AbortController().signal).connect(() => {});
  };

  await connect('ca.test');
  t.strictSame(proxy.requests, ['CONNECT ca.test:443']);
  await t.rejects(connect('ca.test', {}), { message: /unable to verify/ });
  await t.rejects(connect('other.test'), { message: /Host: other\.test\. is not in the cert/ });
  await t.rejects(connect('203.0.113.9'), { message: /IP: 203\.0\.113\.9 is not in the cert/ });
  t.strictSame(received, [['ca.test', 'ca.test', '/dir', undefined]]);

  process.env['https_proxy'] = `http://ann:wrong@${proxy.address}`;
  await t.rejects(connect('ca.test'), {
    message:
      /^the request to the issuer failed: the proxy in https_proxy rejected the user name or password \(status 407\)$/,
  });
});
