import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { buildCaddyConfig } from '../../../../src/features/https/core/caddy-config.ts';
import { listServedSites } from '../../../../src/features/https/core/served-sites.ts';
import type { RoutedService } from '../../../../src/model/https/http-routes.ts';
import type { NetworkId, ServiceId } from '../../../../src/model/swarm-model.ts';
import { ACCOUNT, appArgv, curl, grpcArgv } from '../../../e2e/support/https.ts';
import { scratch } from '../../../e2e/support/lab.ts';
import { Netns } from '../../../e2e/support/netns.ts';
import { findCaddies } from '../../../support/caddy.ts';
import { issue } from '../../../support/certificates.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';

const skip = skipUnless('lab', 'caddy', 'curl', 'openssl');
const [OFFICE, CDN, STRANGER] = ['127.0.1.7', '127.0.2.7', '127.0.3.7'];
const [OFFICE_V6, STRANGER_V6] = ['2001:db8:1::7', '2001:db8:3::7'];
const ALLOWED = '127.0.1.0/24,2001:db8:1::/48';
const TRUSTED = { 'trusted-proxies': '127.0.2.0/24,2001:db8:2::/48' };

function service(host: string, more: Record<string, string> = {}): RoutedService {
  const name = `${host}${more['path'] ?? ''}`;
  const labels = Object.entries({ host, port: '8001', ...more }).map(([key, value]) => [
    key === 'allow' ? 'shoal.allow-from' : `shoal.http.${key}`,
    value,
  ]);
  return {
    id: name as ServiceId,
    name,
    labels: Object.fromEntries(labels),
    networks: [{ target: 'net' as NetworkId }],
    virtualIps: [{ networkId: 'net' as NetworkId, address: '127.0.0.1/8' }],
  };
}

const SERVICES = [
  service('shop.test,ports.test,rpc.test', {
    redirect: 'www.shop.test,early.test,old.test=ports.test',
    'port-by-name': 'ports.test=8002,rpc.test=8003/h2c',
  }),
  service('shop.test', { path: '/admin', auth: 'users', port: '8002' }),
  service('plain.test', { certificate: 'none', redirect: 'www.plain.test' }),
  service('plain-rpc.test', { certificate: 'none', protocol: 'h2c', port: '8003' }),
  service('office.test', { allow: ALLOWED }),
  service('office.test', { path: '/api', port: '8002', allow: '0.0.0.0/0', ...TRUSTED }),
  service('cdn.test', TRUSTED),
  service('edge.test', { certificate: 'none', redirect: 'www.edge.test', ...TRUSTED }),
  service('both.test', { allow: ALLOWED, ...TRUSTED }),
  service('login.test', { auth: 'users' }),
  service('login.test', { path: '/api', port: '8002' }),
  service('login.test', { path: '/own', port: '8002', auth: 'others' }),
  service('lost.test', { auth: 'lost' }),
  service('invalid.test', { allow: '10.0.0.0/33' }),
  service('invalid-both.test', { allow: '', ...TRUSTED }),
  service('invalid-auth.test', { auth: '{env.HOME}' }),
  service('uncertified.test', { auth: 'users' }),
];

for (const caddy of skip ? [] : findCaddies())
  t.test(`Caddy ${caddy.version}`, { timeout: 180_000 }, async (t) => {
    const folder = scratch(t);
    const netns = await Netns.make(t);
    await netns.must(['ip', 'link', 'set', 'lo', 'up']);
    for (const address of [OFFICE_V6, STRANGER_V6])
      await netns.must(['ip', 'address', 'add', address, 'dev', 'lo', 'nodad']);
    const names = listServedSites(SERVICES, new Map())
      .map(({ host }) => host)
      .filter((host) => !['early.test', 'uncertified.test'].includes(host));
    const { certificate: chainPem, key: keyPem } = issue(folder, 'leaf', { names });
    const rows = new Map([
      ...names.map((name) => [name, { chainPem, keyPem, accounts: '' }] as const),
      ['accounts:/users', { chainPem: '', keyPem: '', accounts: ACCOUNT }],
      ['accounts:/others', { chainPem: '', keyPem: '', accounts: ACCOUNT.replace('ann', 'jörg') }],
    ]);
    const input = {
      sites: listServedSites(SERVICES, rows),
      networkIds: new Set(['net']),
      acmeThumbprint: 'print',
      httpsPort: 443,
      runFolder: folder,
    };
    const file = join(folder, 'caddy.json');
    const isNew = Number(caddy.version.split('.')[1]) >= 11;
    const known = isNew ? (['stream_close_delay', 'trusted_proxies_unix'] as const) : [];
    writeFileSync(file, JSON.stringify(buildCaddyConfig(input, known)));
    const env = { HOME: folder, XDG_CONFIG_HOME: folder, XDG_DATA_HOME: folder };
    const proxy = netns.start(t, [caddy.path, 'run', '--config', file], { env });
    const apps = [appArgv('web', 8001), appArgv('api', 8002), grpcArgv('serve', 8003)].map((argv) =>
      netns.start(t, argv),
    );
    const get = (from: string, url: string, ...flags: string[]) => {
      const address = from.includes(':') ? `[${from}]` : '127.0.0.1';
      return curl(netns, address, url, '-k', '--path-as-is', '--interface', from, ...flags);
    };
    const outcome = async (...args: Parameters<typeof get>) => {
      const { app, location, status } = await get(...args);
      return app?.name ?? (location || status);
    };
    await until('the apps listen', 60_000, () => apps.every((app) => app.output() !== ''));
    await until('Caddy serves', 60_000, async () => {
      if (proxy.child.exitCode !== null) throw new Error(proxy.output());
      return (await outcome(STRANGER, 'https://shop.test')) === 'web';
    });

    await t.test('redirects, sends names to their ports, and is closed in doubt', async (t) => {
      for (const [url, expected] of Object.entries({
        'https://www.shop.test/a%2Fb?c={env.HOME}': 'https://shop.test/a%2Fb?c={env.HOME}',
        'https://WWW.shop.test.//other.test': 'https://shop.test//other.test',
        'http://early.test/a': 503,
        'https://old.test/': 'https://ports.test/',
        'http://www.plain.test/a': 'http://plain.test/a',
        'https://ports.test/': 'api',
        'https://lost.test/': 503,
        'https://invalid.test/': 403,
        'https://invalid-both.test/': 403,
        'https://invalid-auth.test/': 503,
        'http://uncertified.test/': 503,
      }))
        t.equal(await outcome(OFFICE, url), expected, url);
      for (const scheme of ['http', 'https'])
        t.equal(
          await outcome(CDN, 'http://www.edge.test/a', '-H', `X-Forwarded-Proto: ${scheme}`),
          `${scheme}://edge.test/a`,
          "a redirect keeps the scheme of the CDN's client",
        );
    });

    await t.test('answers challenges at both ports, before any protection', async (t) => {
      for (const origin of ['http://office', 'https://office', 'https://login', 'https://www.shop'])
        t.has(await get(STRANGER, `${origin}.test/.well-known/acme-challenge/a`), {
          body: 'a.print',
        });
    });

    await t.test('admits only allowed clients, also below the path', async (t) => {
      const forged = ['-H', `X-Forwarded-For: ${OFFICE}`, '-H', `X-Real-Ip: ${OFFICE}`];
      for (const [from, url, expected] of [
        [OFFICE, 'office.test/', 'web'],
        [OFFICE_V6, 'office.test/', 'web'],
        [OFFICE, 'office.test/api', 'api'],
        [STRANGER, 'OFFICE.test.:443/', 403],
        [STRANGER_V6, 'office.test/', 403],
        [STRANGER, 'office.test/api', 403],
        [CDN, 'office.test/api', 403],
        [STRANGER, 'both.test/', 403],
        [CDN, 'both.test/', 'web'],
        [OFFICE_V6, 'both.test/', 'web'],
      ] as const)
        t.equal(await outcome(from, `https://${url}`, ...forged), expected, `${from} ${url}`);
      t.equal(await outcome(STRANGER, 'https://shop.test', '-H', 'Host: office.test'), 403);
      for (const [list, expected] of Object.entries({
        [OFFICE_V6]: 'web',
        [`${OFFICE}, ${STRANGER}`]: 403,
        [`${OFFICE}, unknown`]: 403,
      }))
        t.equal(
          await outcome(CDN, 'https://both.test', '-H', `X-Forwarded-For: ${list}`),
          expected,
        );
    });

    await t.test("believes only a trusted proxy's own entry", async (t) => {
      for (const [from, lines, expected] of [
        [CDN, ['192.0.2.66, 192.0.2.1'], '192.0.2.1'],
        [CDN, ['192.0.2.66', '192.0.2.1'], '192.0.2.1'],
        [CDN, ['192.0.2.66,2001:DB8:9::1, 2001:db8:2::5, 127.0.2.9'], '2001:DB8:9::1'],
        [CDN, ['192.0.2.1:4711'], '192.0.2.1'],
        [CDN, ['[2001:db8::1]:4711'], '2001:db8::1'],
        [CDN, ['::ffff:192.0.2.1'], '192.0.2.1'],
        [CDN, ['{env.HOME}'], CDN],
        [CDN, [], CDN],
        [STRANGER, ['192.0.2.66'], STRANGER],
      ] as const) {
        const headers = [
          ...lines.map((line) => `X-Forwarded-For: ${line}`),
          ...['X-Real-Ip: 192.0.2.66', 'X-Forwarded-Host: evil.test', 'X-Forwarded-Proto: http'],
          'Connection: X-Real-Ip',
        ];
        const flags = ['--http1.1', ...headers.flatMap((one) => ['-H', one])];
        t.has((await get(from, 'https://cdn.test', ...flags)).app?.headers, {
          'x-forwarded-for': expected,
          'x-real-ip': expected,
          'x-forwarded-host': 'cdn.test',
          'x-forwarded-proto': from === CDN ? 'http' : 'https',
        });
      }
    });

    await t.test('asks for a password, in any spelling of the path', async (t) => {
      for (const [url, user, expected] of [
        ['login.test/', 'ann:secret', 'web'],
        ['login.test/', 'ann:wrong', 401],
        ['login.test/api', '', 401],
        ['login.test/api', 'ann:secret', 'api'],
        ['login.test/own', 'jörg:secret', 'api'],
        ['login.test/own/../x', 'jörg:secret', 400],
        ['shop.test/admin', 'ann:secret', 'api'],
        ['shop.test/a;b', '', 'web'],
        ...['ADMIN', '/admin', './admin', '%61dmin', 'admin%2Fx'].map(
          (path) => [`shop.test/${path}`, '', 401] as const,
        ),
        ...['admin/..', 'admin/%2e%2e/x', 'x/..;/admin', 'admin;x', 'x/..%5Cadmin'].map(
          (path) => [`shop.test/${path}`, '', 400] as const,
        ),
      ] as const)
        t.equal(
          await outcome(STRANGER, `https://${url}`, ...(user ? ['-u', user] : [])),
          expected,
          url,
        );
      const preflight = [
        '-X',
        'OPTIONS',
        '-H',
        'Origin: https://shop.test',
        '-H',
        'Access-Control-Request-Method: PUT',
      ];
      t.equal(
        await outcome(STRANGER, 'https://login.test/', ...preflight),
        401,
        'a CORS preflight needs the password too',
      );
      t.equal(await outcome(STRANGER, 'https://shop.test/', ...preflight), 'web');
      t.notMatch(proxy.output(), ACCOUNT.slice(-20), 'the log has no hash');
    });

    await t.test('passes streams and trailers, and keeps no connection in use', async (t) => {
      for (const [scheme, host] of Object.entries({ https: 'rpc.test', http: 'plain-rpc.test' })) {
        const output = await netns.must(grpcArgv('call', `${scheme}://127.0.0.1`, host, 2, 1100));
        const calls = output
          .trim()
          .split('\n')
          .map((line) => JSON.parse(line));
        const echoed = { status: 200, echo: 'onetwo', code: '0', te: 'trailers' };
        t.has(calls, [{ status: 200, code: '12', isTrailersOnly: true }, echoed, echoed]);
        t.not(calls[1].peer, calls[2].peer);
      }
    });
  });

if (skip) t.test('Caddy protects the routes', { skip }, async () => {});
