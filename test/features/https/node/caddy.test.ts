import { existsSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import {
  ADMIN_SOCKET,
  buildCaddyConfig,
} from '../../../../src/features/https/core/caddy-config.ts';
import { listServedSites } from '../../../../src/features/https/core/served-sites.ts';
import { loadCaddyConfig, prepareReload } from '../../../../src/features/https/node/caddy-admin.ts';
import type { RoutedService } from '../../../../src/model/https/http-routes.ts';
import type { NetworkId, ServiceId } from '../../../../src/model/swarm-model.ts';
import { appArgv, curl } from '../../../e2e/support/https.ts';
import { scratch } from '../../../e2e/support/lab.ts';
import { Netns } from '../../../e2e/support/netns.ts';
import { findCaddies } from '../../../support/caddy.ts';
import { issue } from '../../../support/certificates.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';

const skip = skipUnless('lab', 'caddy', 'curl', 'openssl', 'ss', 'sysctl');

function service(host: string, port: number, more = {}, network = 'net'): RoutedService {
  const http = Object.entries({ host, port, ...more });
  return {
    id: `${host}${port}` as ServiceId,
    name: `${host}${port}`,
    labels: Object.fromEntries(http.map(([key, value]) => [`shoal.http.${key}`, String(value)])),
    networks: [{ target: network as NetworkId }],
    virtualIps: [{ networkId: network as NetworkId, address: '127.0.0.1/8' }],
  };
}

/** Each client waits between its connection and its request, as over a long distance. It prints `+` for an answer. */
const SLOW_CLIENTS = `setInterval(() => {
  const socket = require('node:net').connect(80, '127.0.0.1').on('error', () => {}).resume();
  setTimeout(() => socket.write('GET / HTTP/1.0\\r\\n\\r\\n'), 200);
  socket.on('close', () => process.stdout.write(socket.bytesRead > 0 ? '+' : '-'));
}, 20); setTimeout(process.exit, 60000)`;

const SERVICES = [
  service('shop.test,bücher.test', 8001),
  service('shop.test', 8002, { path: '/api' }),
  service('new.test', 8001),
  service('plain.test', 8002, { certificate: 'none' }),
  service('*.apps.test', 8001, { certificate: 'wild' }),
  service('only.apps.test', 8002, { certificate: 'wild', path: '/api' }),
  service('lost.test', 8001, { certificate: 'lost' }),
  service('far.test', 8001, { certificate: 'none' }, 'other'),
];

for (const caddy of skip ? [] : findCaddies())
  t.test(`Caddy ${caddy.version} serves the routes`, async (t) => {
    const folder = scratch(t);
    const netns = await Netns.make(t);
    await netns.must(['ip', 'link', 'set', 'lo', 'up']);
    const root = issue(folder, 'root');
    const names = ['shop.test', 'xn--bcher-kva.test', 'plain.test', '*.apps.test'];
    const { certificate: chainPem, key: keyPem } = issue(folder, 'leaf', { by: root, names });
    const certificates = new Map(
      [...names, 'only.apps.test'].map((name) => [name, { chainPem, keyPem }]),
    );
    const input = {
      sites: listServedSites(SERVICES, certificates),

      networkIds: new Set(['net']),
      acmeThumbprint: 'th-umb_1',
      httpsPort: 443,
      runFolder: folder,
    };
    const configOf = (delays: boolean, more = {}) =>
      JSON.stringify(buildCaddyConfig({ ...input, ...more }, delays ? ['stream_close_delay'] : []));
    const file = join(folder, 'caddy.json');
    const socket = join(folder, ADMIN_SOCKET);
    writeFileSync(file, configOf(false));
    await netns.run(['sysctl', '-q', 'net.ipv4.tcp_migrate_req=1']);
    const home = scratch(t);
    const env = { HOME: home, XDG_CONFIG_HOME: home, XDG_DATA_HOME: home };
    const start = () => netns.start(t, [caddy.path, 'run', '--config', file], { env });
    const apps = [appArgv('web', 8001), appArgv('api', 8002)].map((argv) => netns.start(t, argv));
    const first = start();
    const get = (url: string, ...flags: string[]) =>
      curl(netns, '127.0.0.1', url, '--cacert', `${root.path}.crt`, ...flags);
    const untilServes = () =>
      until('Caddy serves', 30_000, async () => (await get('https://shop.test')).status === 200);
    await until('the apps listen', 30_000, () => apps.every((app) => app.output() !== ''));
    await untilServes();

    for (const [url, expected] of Object.entries({
      'https://shop.test/apis': 'web',
      'https://shop.test/api': 'api',
      'https://SHOP.test./API/x?y': 'api',
      'https://xn--bcher-kva.test/api': 'web',
      'https://a.apps.test/': 'web',
      'https://only.apps.test/': 404,
      'http://new.test/': 503,
      'http://plain.test/.well-known/acme-challenge/abc': 'api',
      'https://plain.test/': 404,
      'http://lost.test/': 503,
      'http://far.test/': 503,
      'http://unknown.test/': 404,
      'https://unknown.test/': 0,
    })) {
      const { app, status } = await get(url);
      t.equal(app?.name ?? status, expected, url);
    }
    t.has(await get('http://shop.test/a?b={env.HOME}'), {
      status: 308,
      location: 'https://shop.test/a?b={env.HOME}',
    });
    const cookie = `Cookie: a=${'b'.repeat(50_000)}`;
    t.equal((await get('http://shop.test', '-H', cookie)).status, 308, 'large headers are read');
    t.equal((await get('http://new.test/.well-known/acme-challenge/a')).body, 'a.th-umb_1');
    const challenge = 'http://shop.test/.well-known/acme-challenge';
    t.equal((await get(`${challenge}/a-B_9`)).body, 'a-B_9.th-umb_1');
    for (const token of ['%3Cb%3E', '{env.HOME}', 'a/b', 'a%0A'])
      t.equal((await get(`${challenge}/${token}`)).status, 308, token);

    const forged = [
      'X-Forwarded-For',
      'X_Forwarded_For',
      'X-Real-IP',
      'Forwarded',
      'X-Forwarded-Proto',
      'X-Forwarded-Host',
    ];
    const { app } = await get(
      'https://shop.test',
      ...forged.flatMap((name) => ['-H', `${name}: 192.0.2.66`]),
    );
    t.notMatch(JSON.stringify(app), '192.0.2.66');
    t.has(app?.headers, {
      host: 'shop.test',
      connection: 'close',
      'x-forwarded-proto': 'https',
      'x-forwarded-for': '127.0.0.1',
      'x-real-ip': '127.0.0.1',
    });
    const ports = (await netns.must(['ss', '-Hltun'])).match(/:\d+ /g) ?? [];
    t.strictSame(ports.sort(), [':443 ', ':80 ', ':8001 ', ':8002 '], 'no admin port is open');

    const delayed = await loadCaddyConfig(socket, configOf(true));
    if (caddy.keepsWebSockets) t.equal(delayed.kind, 'loaded');
    else t.match(delayed, { kind: 'refused', error: '"stream_close_delay"' });
    const clients = netns.start(t, [process.execPath, '-e', SLOW_CLIENTS]);
    await until('the clients have begun', 30_000, () => clients.output().includes('+'));
    prepareReload(socket, netns.path);
    t.equal(
      (await loadCaddyConfig(socket, configOf(caddy.keepsWebSockets, { httpsPort: 8443 }))).kind,
      'loaded',
    );
    const { length } = clients.output();
    await until('the clients go on', 30_000, () => clients.output().length > length + 30);
    t.match(
      (await clients.stop()).stdout,
      /^\++$/,
      'a reload drops no connection before its request',
    );
    const broken = listServedSites(
      SERVICES,
      new Map([['shop.test', { chainPem, keyPem: root.key }]]),
    );
    t.match(await loadCaddyConfig(socket, configOf(false, { sites: broken })), {
      kind: 'refused',
      error: 'private key does not match',
    });
    t.equal(
      (await get('http://shop.test')).location,
      'https://shop.test:8443/',
      'the last one stays',
    );
    symlinkSync(socket, join(folder, 'link'));
    t.equal(
      (await loadCaddyConfig(join(folder, 'link'), configOf(false))).kind,
      'silent',
      'no link is followed',
    );

    await first.stop('SIGKILL');
    t.ok(existsSync(socket));
    t.equal((await loadCaddyConfig(socket, configOf(false))).kind, 'silent');
    start();
    await untilServes();
    t.equal(
      (await loadCaddyConfig(socket, configOf(false))).kind,
      'loaded',
      'it replaces the stale socket',
    );
    t.notMatch(readdirSync(home, { recursive: true }).join(), 'autosave', 'no key is saved');
  });

/** Prints the subject of the certificate and the protocol for each name, or `none`. The empty name sends no SNI. */
const HANDSHAKES = `(async () => { for (const servername of process.argv.slice(1)) console.log(await new Promise((done) => {
  const options = { servername, rejectUnauthorized: false, ALPNProtocols: ['h2', 'http/1.1'] };
  const socket = require('node:tls').connect(443, '127.0.0.1', options, () => {
    done(socket.getPeerCertificate().subject.CN + ' ' + socket.alpnProtocol);
    socket.destroy();
  }).on('error', () => done('none'));
})); })()`;

for (const caddy of skip ? [] : findCaddies())
  t.test(`Caddy ${caddy.version} serves each name with its own certificate`, async (t) => {
    const folder = scratch(t);
    const netns = await Netns.make(t);
    await netns.must(['ip', 'link', 'set', 'lo', 'up']);
    const by = issue(folder, 'root');
    const leaf = (subject: string, ...names: string[]) => {
      const { certificate: chainPem, key: keyPem } = issue(folder, subject, { by, names });
      return { chainPem, keyPem };
    };
    const listed = ['shop.test', 'www.shop.test', '*.apps.test', 'a.apps.test', 'z.apps.test'];
    const shop = leaf('shop', 'shop.test', 'www.shop.test');
    const certificates = new Map([
      ['a.test', leaf('first', 'a.test', ...listed)],
      ['shop.test', shop],
      ['www.shop.test', shop],
      ['*.apps.test', leaf('wild', '*.apps.test')],
      ['z.apps.test', leaf('exact', '*.apps.test')],
      ['z.test', leaf('last', 'z.test', ...listed)],
    ]);
    const expected = {
      'a.test': 'first h2',
      'shop.test': 'shop h2',
      'SHOP.test': 'shop h2',
      'www.shop.test': 'shop h2',
      'a.apps.test': 'wild h2',
      'b.apps.test': 'wild h2',
      'z.apps.test': 'exact h2',
      'z.test': 'last h2',
      'a.b.apps.test': 'none',
      'unknown.test': 'none',
      '': 'none',
    };
    const configOf = (...more: string[]) => {
      const services = [
        service('shop.test', 8001, { redirect: 'www.shop.test' }),
        ...['a.test', '*.apps.test', 'z.apps.test', 'z.test', ...more].map((host) =>
          service(host, 8001, { certificate: 'own' }),
        ),
      ];
      const all = new Map([...certificates, ...more.map((host) => [host, shop] as const)]);
      const sites = listServedSites(services, all);
      const input = { sites, networkIds: new Set(['net']), httpsPort: 443, runFolder: folder };
      return JSON.stringify(buildCaddyConfig({ ...input, acmeThumbprint: undefined }, []));
    };
    // The proxy outlives an upgrade from a release whose configuration had no tags.
    const untagged = JSON.parse(configOf(), (key, value) =>
      key === 'tags' ? undefined : key === 'tls_connection_policies' ? [{}] : value,
    );
    const file = join(folder, 'caddy.json');
    writeFileSync(file, JSON.stringify(untagged));
    const env = { HOME: folder, XDG_CONFIG_HOME: folder, XDG_DATA_HOME: folder };
    netns.start(t, [caddy.path, 'run', '--config', file], { env });
    const shake = async (...names: string[]) =>
      (await netns.must([process.execPath, '-e', HANDSHAKES, ...names])).trim().split('\n');
    await until('Caddy serves', 30_000, async () => (await shake('a.test'))[0] !== 'none');
    // Caddy indexes its policies if it has more than 30.
    for (const length of [0, 40]) {
      const config = configOf(...Array.from({ length }, (_, at) => `n${at}.test`));
      t.equal((await loadCaddyConfig(join(folder, ADMIN_SOCKET), config)).kind, 'loaded');
      t.strictSame(await shake(...Object.keys(expected)), Object.values(expected));
    }
  });

if (skip) t.test('Caddy serves the routes', { skip }, async () => {});
