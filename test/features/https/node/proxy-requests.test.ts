import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import t, { type Test } from 'tap';
import { Metrics } from '../../../../src/base/io/metrics.ts';
import { packageRoot } from '../../../../src/base/io/package-root.ts';
import { listSilentPeers, openUdpInNetns } from '../../../../src/dataplane/io/index.ts';
import { ACCESS_LOG } from '../../../../src/features/https/core/access-log.ts';
import { buildCaddyConfig } from '../../../../src/features/https/core/caddy-config.ts';
import { listServedSites } from '../../../../src/features/https/core/served-sites.ts';
import { ProxyRequests } from '../../../../src/features/https/node/proxy-requests.ts';
import { addRequestMetrics } from '../../../../src/features/https/node/request-metrics.ts';
import type { NetworkId, ServiceId } from '../../../../src/model/swarm-model.ts';
import type { TaskNetworks } from '../../../../src/runtime/index.ts';
import { taskOf } from '../../../control/orchestrate/objects.ts';
import { curl } from '../../../e2e/support/https.ts';
import { scratch } from '../../../e2e/support/lab.ts';
import { Netns } from '../../../e2e/support/netns.ts';
import { type Caddy, findCaddies } from '../../../support/caddy.ts';
import { issue } from '../../../support/certificates.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';

const skip = skipUnless('lab', 'caddy', 'curl', 'openssl');
const WAIT_MS = 60_000;
const APP = join(packageRoot(), 'test/fixtures/awkward-app.mjs');
const NETWORK = 'net' as NetworkId;
const SERVICES = Object.entries({
  web: { host: 'shop.test', redirect: 'www.shop.test=shop.test' },
  api: { host: 'shop.test', path: '/api' },
  gone: { host: 'gone.test', port: 8003 },
  polls: { host: 'polls.test' },
  hangs: { host: 'hangs.test', port: 8002 },
  office: { host: 'office.test' },
  versions: { host: 'versions.test', port: 8004 },
}).map(([name, http], index) => ({
  id: name as ServiceId,
  name,
  labels: Object.fromEntries([
    ...Object.entries({ port: 8001, ...http }).map(([key, value]) => [
      `shoal.http.${key}`,
      `${value}`,
    ]),
    ...(http.host === 'shop.test' ? [] : [['shoal.http.certificate', 'none']]),
    ...(name === 'office' ? [['shoal.allow-from', '127.0.0.1/32']] : []),
  ]) as Record<string, string>,
  networks: [{ target: NETWORK }],
  virtualIps: [{ networkId: NETWORK, address: `127.0.1.${index + 1}/8` }],
}));
const PROXY_TASK = { ...taskOf('t'), serviceLabels: { 'shoal.http.proxy': 'true' } };

/** Sends more requests than any socket's buffer has room for entries, and prints how many were answered. */
const FLOOD = `let left = 800, answered = 0;
const next = () => left-- > 0 && require('node:http').get('http://127.0.0.1', { headers: { host: 'none.test' } },
  (response) => response.resume().on('end', () => next(answered++)));
for (let i = 0; i < 8; i++) next();
process.on('exit', () => process.stdout.write(String(answered)))`;

/** Each address stands for a task that serves at most one path. Requests that bypass the VIP are logged. */
const VERSIONS = `const paths = { '127.0.2.1': '/cart', '127.0.2.2': '/' };
require('node:http').createServer(({ method, url, headers, socket }, response) => {
  const path = paths[socket.localAddress];
  if (path) console.log(method, url, headers.host, headers['x-forwarded-proto'], JSON.stringify(headers));
  response.writeHead(url === path ? 200 : 500).end();
}).listen(8004, '0.0.0.0', () => console.log('listening'))`;

async function startProxy(t: Test, caddy: Caddy) {
  const folder = scratch(t);
  const netns = await Netns.make(t);
  await netns.must(['ip', 'link', 'set', 'lo', 'up']);
  const root = issue(folder, 'root');
  const names = ['shop.test', 'www.shop.test'];
  const leaf = issue(folder, 'leaf', { by: root, names });
  const pair = { chainPem: leaf.certificate, keyPem: leaf.key };
  const certificates = new Map(names.map((name) => [name, pair]));
  const input = {
    sites: listServedSites(SERVICES, certificates),
    networkIds: new Set([NETWORK]),
    acmeThumbprint: undefined,
    httpsPort: 443,
    runFolder: folder,
  };
  const file = join(folder, 'caddy.json');
  const known = caddy.keepsWebSockets ? (['stream_close_delay'] as const) : [];
  writeFileSync(file, JSON.stringify(buildCaddyConfig(input, known)));
  const env = { HOME: folder, XDG_CONFIG_HOME: folder, XDG_DATA_HOME: folder };
  const running = netns.start(t, [caddy.path, 'run', '--config', file], { env });
  const apps = [['8001'], ['8002', 'hang']].map((args) =>
    netns.start(t, [process.execPath, APP, ...args]),
  );
  const get = (url: string, ...flags: string[]) =>
    curl(netns, '127.0.0.1', url, '--cacert', `${root.path}.crt`, ...flags);
  await until('the apps listen', WAIT_MS, () => apps.every((app) => app.output() !== ''));
  await until('Caddy serves', WAIT_MS, async () => (await get('https://shop.test')).status === 200);
  return { netns, running, get, certificates };
}

t.jobs = 2;
for (const caddy of skip ? [] : findCaddies())
  t.test(`the requests of Caddy ${caddy.version} are counted`, { timeout: 240_000 }, async (t) => {
    const { netns, running, get, certificates } = await startProxy(t, caddy);
    const hold = (host: string, path: string) =>
      netns.start(t, [
        'curl',
        '-sN',
        '--noproxy',
        '*',
        '-H',
        `Host: ${host}`,
        `http://127.0.0.1${path}`,
      ]);
    hold('polls.test', '/wait');
    hold('polls.test', '/stream');
    hold('hangs.test', '/');
    hold('hangs.test', '/');

    const flood = () => netns.must([process.execPath, '-e', FLOOD], { timeoutMs: WAIT_MS });
    t.equal(await flood(), '800', 'Caddy serves without an agent');
    const open = () =>
      createSocket('udp4').bind({
        fd: openUdpInNetns(netns.path, ACCESS_LOG.address, ACCESS_LOG.port),
      });
    const fd = openUdpInNetns(netns.path, ACCESS_LOG.address, ACCESS_LOG.port);
    t.equal(await flood(), '800', 'Caddy serves while the agent reads nothing');
    createSocket('udp4').bind({ fd }).close();

    const tap = open();
    const long = 'x'.repeat(70_000);
    const secrets = ['-u', 'secret:secret', '-H', 'X-Key: secret', '-b', 'a=secret'];
    const [[entry]] = await Promise.all([
      once(tap, 'message'),
      get('https://shop.test/a?secret', ...secrets),
    ]);
    t.match(`${entry}`, '"uri":"/a"');
    t.notMatch(`${entry}`, /secret|headers/);
    const [[cut]] = await Promise.all([
      once(tap, 'message'),
      get(`http://shop.test/${long}`, '-H', `Host: ${long}`),
    ]);
    t.ok(cut.length < 1000, 'an entry has a limit');
    tap.close();
    t.notMatch(running.output(), /none\.test|shop\.test\/|"uri"/, "no entry is in Caddy's own log");

    const assignments = { services: SERVICES, certificates };
    const requests = new ProxyRequests(() => assignments as never, pino({ level: 'silent' }));
    t.teardown(() => requests.close());
    await requests
      .extend({ wire: async () => {} } as unknown as TaskNetworks)
      .wire(PROXY_TASK, netns.path, 'starting');
    const total = (name: string) => requests.counters.get(name)?.total;
    const upgrade = ['--http1.1', '-H', 'Connection: Upgrade', '-H', 'Upgrade: websocket'];
    for (const host of ['shop.test', 'www.shop.test'])
      t.equal((await get(`http://${host}/`)).status, 308);
    await get('https://shop.test/', ...upgrade);
    for (const path of ['apis', '302', '403', '404', '500', 'API/503?a'])
      await get(`https://SHOP.test./${path}`);
    await get('http://gone.test/', '-H', 'Host: gone.test:80');
    for (const last of [1, 8, 8, 9])
      await get('http://office.test/403', '--interface', `127.0.0.${last}`);
    await until('a client has given up', WAIT_MS, async () => {
      await get('https://shop.test/api/wait', '-m', '2');
      return until('it is counted', 3_000, () => total('api')?.counts.unanswered !== 0).catch(
        () => false,
      );
    });
    t.has(total('web'), {
      counts: { '2xx': caddy.keepsWebSockets ? 2 : 1, '3xx': 1, '4xx': 2, '5xx': 1, unanswered: 0 },
      denied: 1,
    });
    t.has(total('api')?.counts, { '2xx': 0, '5xx': 1 });
    t.has(total('gone')?.counts, { '5xx': 1 });
    t.has(requests.outcomes.tally('web').totals, { error: 1, denied: 0, silent: 0 });
    t.has(requests.outcomes.tally('office').totals, { answered: 1, denied: 1 });
    t.has(requests.outcomes.tally('gone').totals, { error: 1, answered: 0 });

    const versions = netns.start(t, [process.execPath, '-e', VERSIONS]);
    await until('both versions listen', WAIT_MS, () => versions.output() !== '');
    const replay = (service: string, old: number, next: number) =>
      requests.replay({
        service,
        old: { address: `127.0.2.${old}` },
        new: { address: `127.0.2.${next}` },
      });
    await get('http://versions.test/pay', '-d', 'a');
    await get(`http://versions.test/${'x'.repeat(300)}`);
    await until('both are counted', WAIT_MS, () => total('versions')?.counts['5xx'] === 2);
    t.equal(
      await replay('versions', 1, 2),
      undefined,
      'a POST or a truncated path is not replayed',
    );
    await get('http://versions.test/cart?secret', ...secrets);
    await until('it is counted', WAIT_MS, () => total('versions')?.counts['5xx'] === 3);
    t.strictSame(await replay('versions', 1, 3), { old: 0, new: 1 }, 'both fail the root');
    t.strictSame(await replay('versions', 1, 2), { old: 1, new: 1 }, 'only the old one fails it');
    await until('the replay is logged', WAIT_MS, () =>
      versions.output().includes('GET /cart versions.test http '),
    );
    t.notMatch(versions.output(), /secret|authorization|cookie|pay/);

    await until(
      'three requests have waited',
      WAIT_MS,
      () =>
        listSilentPeers(netns.path, 10_000).filter((peer) => peer.startsWith('127.0.1.')).length ===
        3,
    );
    await until('the long poll is no stall', WAIT_MS, async () => {
      const stalls = (await requests.report()).filter(({ stalled }) => stalled > 0);
      return stalls.map(({ service, stalled }) => `${service} ${stalled}`).join() === 'hangs 2';
    });

    const metrics = new Metrics();
    addRequestMetrics(metrics, () => requests);
    const text = await metrics.text();
    for (const line of [
      'shoal_http_requests_total{service="web",class="4xx"} 2',
      'shoal_http_stalled_requests{service="hangs"} 2',
      '# TYPE shoal_http_request_duration_seconds histogram',
      'shoal_http_request_duration_seconds_bucket{service="gone",le="1"} 0',
      'shoal_http_request_duration_seconds_bucket{service="web",le="+Inf"} 5',
      'shoal_http_request_duration_seconds_count{service="web"} 5',
    ])
      t.ok(text.includes(`${line}\n`), line);
  });

if (skip) t.test('requests are counted', { skip }, async () => {});
