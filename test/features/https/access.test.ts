import { BlockList } from 'node:net';
import ipaddr from 'ipaddr.js';
import t from 'tap';
import {
  lostProtectionWarnings,
  protectionWarnings,
} from '../../../src/api/core/name-protection.ts';
import { parseRanges } from '../../../src/base/address-ranges.ts';
import { Prng } from '../../../src/base/prng.ts';
import { formatRoutes } from '../../../src/features/https/cli/routes.ts';
import { formatRange, matchRanges } from '../../../src/features/https/core/address-patterns.ts';
import { readHtpasswd } from '../../../src/features/https/core/htpasswd.ts';
import { listRoutedPorts } from '../../../src/model/https/http-routes.ts';
import { labelRefusal } from '../../../src/model/label-problems.ts';
import { serviceLabelRefusal } from '../../../src/model/service-mistakes.ts';
import type { Labels } from '../../../src/model/swarm-model.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';
import { ACCOUNT } from '../../e2e/support/https.ts';
import { exactly } from '../../support/exactly.ts';

const HOST = { 'shoal.http.host': 'a.example' };

t.test('the pattern of a range matches its addresses and no others', async (t) => {
  const prng = new Prng(42);
  const counts = { inside: 0, outside: 0 };
  for (let round = 0; round < 2_000; round++) {
    const [length, family] = round % 3 === 0 ? ([4, 'ipv4'] as const) : ([16, 'ipv6'] as const);
    const bytes = Array.from({ length }, () => (prng.nextBelow(3) === 0 ? prng.nextBelow(255) : 0));
    const bits = prng.nextBelow(8 * length + 1);
    const base = ipaddr.fromByteArray(bytes).toString();
    const list = new BlockList();
    list.addSubnet(base, bits, family);
    const ranges = parseRanges(`${base}/${bits}`) ?? [];
    const pattern = new RegExp(`^${matchRanges(ranges)}$`);
    const [network, prefix] = ipaddr.parseCIDR(ranges.map(formatRange).join());
    if (prefix !== bits || !list.check(network.toString(), family)) t.fail(`${base}/${bits}`);
    for (let i = 0; i < 8; i++) {
      const at = prng.nextBelow(length);
      const address = ipaddr.fromByteArray(bytes.with(at, (bytes[at] ?? 0) ^ (1 << i)));
      const isInside = list.check(address.toString(), family);
      counts[isInside ? 'inside' : 'outside']++;
      const texts = [address.toString(), address.toNormalizedString()];
      if (address instanceof ipaddr.IPv6)
        texts.push(address.parts.map((part) => part.toString(16).padStart(4, '0')).join(':'));
      for (const text of texts)
        if (pattern.test(text) !== isInside) t.fail(`${text} in ${base}/${bits}`);
    }
  }
  t.ok(counts.inside > 4_000 && counts.outside > 4_000);
});

t.test('htpasswd files as people make them', async (t) => {
  for (const file of [
    Buffer.from(`${ACCOUNT}\n\n`),
    Buffer.from(`\ufeff# staff\r\n  ${ACCOUNT}:Ann Example\r\n`),
    Buffer.from(`# café\r${ACCOUNT}\r`),
    Buffer.from(ACCOUNT.replace(':', '  ')),
    Buffer.from(ACCOUNT.split('$').join('$$')),
  ])
    t.strictSame(readHtpasswd(file), { accounts: ACCOUNT });
  const many = Array.from({ length: 257 }, (_, i) => `${i}${ACCOUNT}`).join('\n');
  for (const [text, fault] of [
    ['# nobody', 'has no user'],
    [`${ACCOUNT}\nbob:$apr1$hunter2$0123456789012345678901`, 'line 2 has no bcrypt hash: .*-nB'],
    ['bob:hunter2', 'line 1 has no bcrypt'],
    ['hunter2', 'line 1 has no bcrypt'],
    [ACCOUNT.replace('$05', '$31'), 'no bcrypt'],
    [`{env.hunter2}${ACCOUNT}`, 'no valid user name'],
    [`${ACCOUNT}\n${ACCOUNT}`, 'line 2 repeats a user'],
    [many, 'more than 256'],
    [[...ACCOUNT].join('\0'), 'the file is not UTF-8 text'],
  ] as const) {
    const read = readHtpasswd(Buffer.from(text));
    t.equal(read.accounts, '');
    t.match(read.fault, new RegExp(fault));
    t.notMatch(read.fault, /hunter2|\$/);
  }
});

t.test('each name has a port and a protocol', async (t) => {
  const labels = {
    'shoal.http.host': 'a.example,b.example,c.example,d.example',
    'shoal.http.protocol': 'H2C',
    'shoal.http.port-by-name': 'B.example=9000/http, c.example=9001',
  };
  t.strictSame(listRoutedPorts(labels), [
    { port: 80, protocol: 'h2c' },
    { port: 9000, protocol: 'http' },
    { port: 9001, protocol: 'h2c' },
  ]);
  for (const [name, values] of Object.entries({
    'port-by-name': ['9000', 'a.example', 'a.example=0', 'a.example=1/h3', 'a=1,A=2'],
    redirect: ['', 'a=', 'a=b=c', 'a={env.HOME}', 'a=https://b'],
    auth: ['', 'a,b', ACCOUNT.slice(0, 8)],
  }))
    for (const value of values)
      t.match(labelRefusal('service', { [`shoal.http.${name}`]: value }), 'is not valid', value);
});

t.test('a misspelt protection is refused', async (t) => {
  const specOf = (labels: Labels) => serviceSpec('web', { labels });
  for (const [key, meant] of Object.entries({
    'shoal.alow-from': 'shoal.allow-from',
    'shoal.http.allow-from': 'shoal.allow-from',
    'shaol.allow-from': 'shoal.allow-from',
    'shoal.http.auht': 'shoal.http.auth',
    'shoal.http.basic-auth': 'shoal.http.auth',
    'Shoal.HTTP.Auth': 'shoal.http.auth',
  }))
    t.match(serviceLabelRefusal(specOf({ ...HOST, [key]: 'x' })), `did you mean ${meant} (`, key);
  const auth = { 'shoal.http.auth': 'users' };
  const ports = [{ protocol: 'tcp', targetPort: 80, publishMode: 'ingress' }] as const;
  t.match(
    protectionWarnings({ ...specOf({ ...HOST, ...auth }), endpoint: { mode: 'vip', ports } }),
    exactly(['protects only host names']),
  );
  t.match(
    lostProtectionWarnings('web', { ...HOST, ...auth }, HOST),
    exactly(['lost shoal.http.auth']),
  );
});

t.test('the list of routes has a column for access only if a route needs it', async (t) => {
  const route = { host: 'a.example', path: '/', service: 'web', port: 80 };
  const open = { ...route, certificate: 'auto', scheme: 'https', state: 'served' } as const;
  t.notMatch(formatRoutes([open]), 'ACCESS');
  const text = formatRoutes([
    {
      ...open,
      protocol: 'h2c',
      auth: 'users',
      allowFrom: ['10.0.0.0/8'],
      trustedProxies: ['::1/128'],
    },
    { ...open, redirectTo: 'b.example' },
  ]);
  t.match(text, /web:80\/h2c +auto +from 10.0.0.0\/8; password \(users\); behind ::1\/128 +served/);
  t.match(text, /redirect to b.example +auto +open +served/);
});
