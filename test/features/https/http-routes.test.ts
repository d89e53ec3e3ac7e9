import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import {
  deriveSites,
  listNamesToCertify,
  type RoutedService,
} from '../../../src/model/https/http-routes.ts';
import {
  CERTIFICATE_SOURCE,
  HOST_NAMES,
  PATH_PREFIX,
} from '../../../src/model/https/http-values.ts';
import { labelRefusal } from '../../../src/model/label-problems.ts';
import type { NetworkId, ServiceId } from '../../../src/model/swarm-model.ts';

const NETWORK = 'net' as NetworkId;

function service(name: string, labels: Record<string, string>): RoutedService {
  return {
    id: name as ServiceId,
    name,
    labels: Object.fromEntries(
      Object.entries(labels).map(([key, value]) => [`shoal.http.${key}`, value]),
    ),
    networks: [{ target: NETWORK }],
    virtualIps: [
      { networkId: 'ingress' as NetworkId, address: '10.0.0.5/24' },
      { networkId: NETWORK, address: '10.0.1.2/24' },
    ],
  };
}

t.test('ordinary spellings of a name give the same name', async (t) => {
  for (const [text, hosts] of Object.entries({
    'Shop.Example.ORG.': ['shop.example.org'],
    'a.org, b.org\r\nA.org,': ['a.org', 'b.org'],
    'Bücher.example': ['xn--bcher-kva.example'],
    'bu\u0308cher.example。': ['xn--bcher-kva.example'],
    'straße.de': ['xn--strae-oqa.de'],
    '*.Bücher.example': ['*.xn--bcher-kva.example'],
    intranet: ['intranet'],
  }))
    t.strictSame(HOST_NAMES.parse(text), hosts, text);
});

t.test('a refusal names the remedy', async (t) => {
  for (const [text, reason] of Object.entries({
    'https://shop.example.org': 'without http:// or https://',
    'shop.example.org:8080': 'shoal.http.port',
    'shop.example.org/api': 'shoal.http.path',
    '192.0.2.1': 'not an IP address',
    '2001:db8::1': 'not an IP address',
    '': 'host names, such as',
    '*': 'is no host name',
    'a.*.org': 'is no host name',
    'a..org': 'is no host name',
    '-a.org': 'is no host name',
    'a.org, my_shop.org, b.org': "'my_shop.org' is no host name",
    '{env.HOME}.org': 'host names, such as',
    '｛env.HOME｝.org': 'host names, such as',
    [`${'a'.repeat(64)}.org`]: 'at most 63',
  }))
    t.match(labelRefusal('service', { 'shoal.http.host': text }), reason, text);
});

t.test('paths and sources of certificates', async (t) => {
  for (const text of ['/api', '/API/', '//api']) t.equal(PATH_PREFIX.parse(text), '/api');
  for (const text of ['', 'api', '/a*', '/{x}', '/a%2f', '/a/../b', '/a?b', '/a b', '/[a]'])
    t.equal(PATH_PREFIX.parse(text), undefined, text);
  t.equal(CERTIFICATE_SOURCE.parse('None'), 'none');
  t.strictSame(CERTIFICATE_SOURCE.parse('a.crt, a.key'), ['a.crt', 'a.key']);
  t.equal(CERTIFICATE_SOURCE.parse('/etc/ssl/a.pem'), undefined);
});

t.test('no accepted text has a character that Caddy interprets', async (t) => {
  const prng = new Prng(31);
  const pieces = [...'aB1-./*{}%\\ ,:ü｛／。\ud800', '*.', 'xn--', 'org'];
  let accepted = 0;
  for (let round = 0; round < 20_000; round++) {
    const text = Array.from(
      { length: 1 + prng.nextBelow(6) },
      () => pieces[prng.nextBelow(pieces.length)],
    ).join('');
    const [hosts = [], path = '/'] = [HOST_NAMES.parse(text), PATH_PREFIX.parse(`/${text}`)];
    accepted += hosts.length;
    const isSafe = (host: string) =>
      /^(\*\.)?[a-z0-9.-]+$/.test(host) && HOST_NAMES.parse(host)?.[0] === host;
    if (!hosts.every(isSafe) || /[{}*%\\]/.test(path)) t.fail(JSON.stringify(text));
  }
  t.ok(accepted > 500);
});

t.test('sites list longer paths first and wildcards last, in any order of services', async (t) => {
  const services = [
    service('any', { host: '*.example.org', certificate: 'wild' }),
    service('web', { host: 'shop.example.org,z.example.org' }),
    service('web2', { host: 'shop.example.org' }),
    service('api', { host: 'SHOP.example.org', path: '/api', port: '3000', certificate: 'none' }),
    service('plain', { host: 'plain.example.org', certificate: 'none' }),
    service('own', { host: 'z.example.org', path: '/own', certificate: 'z.pem' }),
    { ...service('no-vip', { host: 'x.example.org' }), virtualIps: [{ networkId: NETWORK }] },
    service('invalid', { host: 'https://y.example.org' }),
    service('other', {}),
  ];
  const sites = deriveSites(services);
  t.strictSame(deriveSites(services.toReversed()), sites);
  t.strictSame(
    sites.flatMap(({ routes, owner }) =>
      routes.map((one) => `${one.host}${one.path} ${one.address}:${one.port} ${owner.serviceName}`),
    ),
    [
      'plain.example.org/ 10.0.1.2:80 plain',
      'shop.example.org/api 10.0.1.2:3000 web',
      'shop.example.org/ 10.0.1.2:80 web',
      'z.example.org/own 10.0.1.2:80 own',
      'z.example.org/ 10.0.1.2:80 own',
      '*.example.org/ 10.0.1.2:80 any',
    ],
  );
  t.strictSame(listNamesToCertify(sites), ['shop.example.org']);
});
