import t from 'tap';
import { findProxy } from '../../src/base/proxy-variables.ts';

const PROXY = 'http://proxy.test:3128';
const variableFor = (url: string, env: Record<string, string>) =>
  findProxy(new URL(url), env)?.variable;

t.test('each scheme has its variable, in either case', async (t) => {
  for (const [url, env, variable] of [
    ['https://a.test', { HTTPS_PROXY: PROXY, https_proxy: PROXY }, 'HTTPS_PROXY'],
    ['https://a.test', { HTTPS_PROXY: ' ', https_proxy: PROXY }, 'https_proxy'],
    ['https://a.test', { HTTP_PROXY: PROXY }, undefined],
    ['http://a.test', { HTTP_PROXY: PROXY }, 'HTTP_PROXY'],
    ['http://a.test', { http_proxy: PROXY }, 'http_proxy'],
    ['http://a.test', { HTTPS_PROXY: PROXY }, undefined],
    ['https://a.test', { HTTPS_PROXY: PROXY, no_proxy: 'a.test' }, undefined],
    ['https://a.test', { HTTPS_PROXY: 'socks5h://proxy.test' }, undefined],
  ] as const)
    t.equal(variableFor(url, env), variable, `${url} ${JSON.stringify(env)}`);
});

t.test('NO_PROXY takes domains, addresses, subnets and ports', async (t) => {
  for (const [NO_PROXY, direct, proxied] of [
    ['*', ['a.test', '192.0.2.1'], []],
    ['x.test, A.test  y.test,', ['a.test', 'a.test.', 'b.a.test:8443'], ['ba.test', 'a.test.org']],
    ['.a.test,*.b.test', ['a.test', 'x.a.test', 'x.b.test'], ['c.test']],
    ['a.test:443,b.test:8443', ['a.test', 'b.test:8443'], ['a.test:8443', 'b.test']],
    ['192.0.2.1,2.2', ['192.0.2.1'], ['192.0.2.2', '192.0.2.11', 'a.test']],
    ['192.0.2.0/25,2001:db8::/32', ['192.0.2.9', '[2001:db8::1]'], ['192.0.2.200', 'a.test']],
    ['2001:db8:0::1,[2001:db8::2]:443', ['[2001:db8::1]', '[2001:db8::2]'], ['[2001:db8::2]:1']],
    ['.,/,:443,a/b', [], ['a.test', '192.0.2.1']],
  ] as const) {
    const isDirect = (host: string) =>
      variableFor(`https://${host}`, { HTTPS_PROXY: PROXY, NO_PROXY }) === undefined;
    t.strictSame([...direct, ...proxied].filter(isDirect), direct, NO_PROXY);
  }
});

t.test('loopback is direct, but the LAN needs an entry', async (t) => {
  const loopback = ['localhost', '127.0.0.2', '[::1]', '[::ffff:127.0.0.1]'];
  const all = [...loopback, '192.168.1.1', '[fd00::1]', 'nas', 'nas.lan', 'localhost.a.test'];
  const isDirect = (host: string) => !variableFor(`https://${host}`, { HTTPS_PROXY: PROXY });
  t.strictSame(all.filter(isDirect), loopback);
});

t.test('a proxy has an optional scheme, port and login', async (t) => {
  const parse = (HTTP_PROXY: string) => findProxy(new URL('http://a.test'), { HTTP_PROXY });
  for (const value of [PROXY, `${PROXY}/`, 'proxy.test:3128', 'HTTP://Proxy.test:3128'])
    t.strictSame(parse(value), { variable: 'HTTP_PROXY', url: PROXY });
  t.has(parse('https://[::1]'), { url: 'https://[::1]:443' });
  t.has(parse('ann:p%40s s@proxy.test'), {
    url: 'http://ann:p%40s%20s@proxy.test:80',
    login: 'ann:p@s s',
  });
  for (const value of [
    'ftp://ann:secret@a',
    'ann:secret#@a',
    'ann:1/secret@a',
    'ann:secret%@a',
    ':',
  ])
    t.throws(() => parse(value), {
      message:
        /^the proxy in HTTP_PROXY is not a valid http:\/\/ or https:\/\/ URL: percent-encode special characters in a password$/,
    });
});
