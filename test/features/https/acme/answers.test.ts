/** These tests give the client and the check the answers of servers that are wrong or broken. */
import { execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import dns from 'dns-packet';
import t from 'tap';
import { asText, sendRequest } from '../../../../src/base/io/http-request.ts';
import { evaluateProbes } from '../../../../src/features/https/acme/core/check.ts';
import { readAcmeSettings } from '../../../../src/features/https/acme/core/settings.ts';
import {
  AcmeClient,
  AcmeError,
  readIssuerDelayMs,
} from '../../../../src/features/https/acme/io/client.ts';
import {
  generateKey,
  identifyCertificate,
  readChain,
} from '../../../../src/features/https/acme/io/keys.ts';
import { checkHostName } from '../../../../src/features/https/acme/io/name-check.ts';
import {
  authorizationSchema,
  orderSchema,
  parseProblem,
  renewalInfoSchema,
} from '../../../../src/features/https/acme/wire/messages.ts';
import { labelRefusal } from '../../../../src/model/label-problems.ts';
import { readLabel } from '../../../../src/model/labels.ts';
import { issue } from '../../../support/certificates.ts';
import { freePort } from '../../../support/free-port.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { fc } from '../../../support/properties.ts';

const skip = skipUnless('openssl');
const { signal } = new AbortController();
const portOf = (server: { address(): unknown }) => (server.address() as AddressInfo).port;

t.test('any JSON gives a short and printable reason, or none', async (t) => {
  const text = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.constant('\x1b[2J\n'.repeat(9_000)),
    fc.jsonValue(),
  );
  const problem = fc.record({
    type: text,
    detail: text,
    subproblems: fc.oneof(text, fc.array(fc.record({ detail: text }))),
  });
  const isSafe = (reason = '') => reason.length <= 1_501 && !/\p{Cc}/u.test(reason);
  await fc.assert(
    fc.property(fc.oneof(problem, fc.jsonValue()), (error) => {
      const challenges = authorizationSchema.parse({ challenges: [{ error }] }).challenges;
      const order = orderSchema.parse({
        status: 'invalid',
        error,
        authorizations: error,
        finalize: error,
      });
      return [parseProblem(error)?.reason, challenges[0]?.error, order.error].every(isSafe);
    }),
    { numRuns: fuzzRuns(100), seed: 31 },
  );
  const name = `${'long-name.'.repeat(24)}example.org`;
  const link = `https://issuer.test/sfe/v1/unpause?jwt=${'a'.repeat(700)}`;
  const detail = `The account may not order certificates for ${name} at present. Visit: ${link}`;
  t.ok(parseProblem({ type: 'rateLimited', detail })?.reason.endsWith(link), 'a link stays whole');
  const subproblems = [{ detail: 'a.test is\r\nforbidden' }];
  t.strictSame(
    parseProblem({ type: 'urn:ietf:params:acme:error:malformed', detail: 'no', subproblems }),
    {
      type: 'malformed',
      reason: 'malformed: no: a.test is forbidden',
    },
  );
});

t.test('renewal information needs a window that ends after its start', async (t) => {
  const read = (start: unknown, end: unknown) =>
    renewalInfoSchema.safeParse({ suggestedWindow: { start, end }, explanationURL: 1 }).data;
  const [early, late] = ['2027-01-02T04:00:00.123456789Z', '2027-01-02T07:00:00+02:00'];
  t.strictSame(read(early, late)?.suggestedWindow, {
    startMs: Date.UTC(2027, 0, 2, 4, 0, 0, 123),
    endMs: Date.UTC(2027, 0, 2, 5),
  });
  for (const end of [early, '2027-01-01T00:00:00Z', 'soon 2030', 1, undefined])
    t.equal(read(early, end), undefined, `${end}`);
});

t.test("a certificate's identifier has its serial number as in DER", { skip }, async (t) => {
  const folder = t.testdir();
  const { path } = issue(folder, 'root');
  for (const [serial, encoded] of Object.entries({ '0x87654321': 'AIdlQyE', '0x123': 'ASM' })) {
    const chainPem = execFileSync('openssl', [
      ...['req', '-x509', '-key', `${path}.key`, '-subj', '/CN=a', '-set_serial', serial],
      ...['-addext', 'authorityKeyIdentifier=DER:30:04:80:02:fb:ff'],
    ]);
    t.equal(await identifyCertificate(`${chainPem}`), `-_8.${encoded}`);
  }
});

t.test('Retry-After has seconds or a date, and a limit', async (t) => {
  const nowMs = Date.parse('2027-01-01T00:00:00Z');
  for (const [header, delayMs] of Object.entries({
    '120': 120_000,
    'Fri, 01 Jan 2027 01:00:00 GMT': 3_600_000,
    'Thu, 31 Dec 2026 01:00:00 GMT': undefined,
    'Fri, 99 Jan 2027 01:00:00 GMT': undefined,
    ['9'.repeat(400)]: 8 * 86_400_000,
    '-1': undefined,
    'soon 2030': undefined,
  }))
    t.equal(readIssuerDelayMs({ 'retry-after': header }, nowMs), delayMs, header.slice(0, 40));
});

t.test(
  'settings accept ordinary spellings, and an invalid directory never means the default',
  async (t) => {
    const read = (labels: Record<string, string>, secret?: string) =>
      readAcmeSettings(labels, 'letsencrypt', () => secret);
    t.match(read({}).directory, /^https:\/\/acme-v02\./);
    t.equal(
      read({ 'shoal.acme.directory': ' HTTPS://CA.test:443/dir\r\n' }).directory,
      'https://ca.test/dir',
    );
    for (const text of ['', 'staging', 'http://ca.test/', 'https://user:word@ca.test/'])
      t.match(
        read({ 'shoal.acme.directory': text }),
        { directory: 'none', fault: /no issuer/ },
        text,
      );
    t.equal(readAcmeSettings({}, 'typo', () => undefined).directory, 'none');
    const key = 'a-_'.repeat(8);
    for (const secret of [`id:${key}`, ` id: ${key}=\r\n`, `id\r\n${key}`])
      t.strictSame(read({ 'shoal.acme.eab': 'eab' }, secret).binding, { id: 'id', key });
    t.match(read({ 'shoal.acme.eab': 'eab' }, key).fault, /KEY_ID:HMAC_KEY/);
    for (const [text, server] of Object.entries({
      '192.0.2.1': '192.0.2.1:53',
      '::1': '[::1]:53',
      '[::1]:5': '[::1]:5',
      'dns.test': undefined,
      '192.0.2.1:0': undefined,
    }))
      t.equal(readLabel('shoal.acme.resolver', { 'shoal.acme.resolver': text }), server);
    for (const [name, value] of [
      ['shoal.acme.eab', `id:${key}`],
      ['shoal.acme.root', generateKey('account').keyPem],
    ] as const)
      t.match(
        labelRefusal('swarm', { [name]: value }),
        /^label \S+ is not valid: give [^=]*$/,
        'no key is quoted',
      );
  },
);

t.test('a broken issuer gives errors with a reason', { skip }, async (t) => {
  const [certFile = '', keyFile = ''] = ['cert', 'key'].map((name) => join(t.testdirName, name));
  t.testdir();
  const flags =
    '-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=x -addext subjectAltName=IP:127.0.0.1,DNS:a.test';
  execFileSync('openssl', ['req', ...flags.split(' '), '-keyout', keyFile, '-out', certFile], {
    stdio: 'ignore',
  });
  const [cert, key] = [readFileSync(certFile, 'utf8'), readFileSync(keyFile, 'utf8')];
  let onPost: RequestListener = () => {};
  let posts = 0;
  const server = createSecureServer({ cert, key }, (request, response) => {
    response.setHeader('Replay-Nonce', 'abc');
    if (request.method !== 'POST')
      return void response.end(JSON.stringify({ newNonce: url, newAccount: url, newOrder: url }));
    posts++;
    onPost(request, response);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close().closeAllConnections());
  const url: string = `https://127.0.0.1:${portOf(server)}/`;
  const client = new AcmeClient(
    readAcmeSettings({ 'shoal.acme.root': cert }, url, () => undefined),
    signal,
  );
  await client.connect(() => {});
  const answer =
    (status: number, headers = {}, body = ''): RequestListener =>
    (_, response) =>
      void response.writeHead(status, headers).end(body);
  const cases: [RequestListener, object][] = [
    [answer(201), { message: /no ACME order/ }],
    [answer(201, { Location: 'http://127.0.0.1:1/' }), { message: /no ACME order/ }],
    [answer(302, { Location: url }), { message: /status 302/ }],
    [answer(502, {}, '<html>'), { detail: { status: 502 } }],
    [answer(400, {}, ' '.repeat(1 << 20)), { message: /status 400/ }],
    [
      answer(429, { 'Retry-After': '60' }, '{"type":"rateLimited"}'),
      { detail: { type: 'rateLimited', retryAfterMs: 60_000 } },
    ],
    [({ socket }) => void socket.end('not HTTP'), { message: /request to the issuer failed/ }],
    [
      ({ socket }) => void socket.end('HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{'),
      { message: /failed/ },
    ],
    [
      ({ socket }) =>
        void socket.end('HTTP/1.1 101 X\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n'),
      { message: /failed|101/ },
    ],
    [answer(400, {}, '{"type":"urn:ietf:params:acme:error:badNonce"}'), { message: 'badNonce' }],
  ];
  for (const [listener, wanted] of cases) {
    onPost = listener;
    const error = await client
      .placeOrder(generateKey('account'), 'a.test')
      .catch((thrown: unknown) => thrown);
    t.type(error, AcmeError);
    t.match(error, wanted);
  }
  t.equal(posts, cases.length + 7, 'only a bad nonce is repeated');
  onPost = () => {};
  await t.rejects(
    sendRequest(url, { method: 'POST', ca: cert, timeoutMs: 50 }, asText(1)),
    /no response/,
  );

  t.match(readChain(`junk\r\n${cert}${key}`, 'a.test', key), {
    chainPem: /CERTIFICATE-----\n$/,
  });
  t.equal(readChain(cert, 'b.test', key), 'it is for another name');
  t.equal(readChain(cert, 'a.test', generateKey('account').keyPem), 'it is for another key');
  t.equal(readChain(cert + cert.replace('MII', 'AAA'), 'a.test', key), 'it is damaged');
  t.equal(readChain('{}', 'a.test', key), 'it is not in PEM format');
  t.equal(readChain(cert.repeat(99), 'a.test', key), 'it is too long');
});

t.test(
  'the check tells the proxy from other servers, stale records and silence',
  { skip },
  async (t) => {
    const server = createServer(({ url = '', headers, socket }, response) => {
      const to = { 'cdn.test': 'cdn.test', 'away.test': 'good.test' }[headers.host ?? ''];
      if (to !== undefined)
        return void response.writeHead(301, { location: `https://${to}${url}` }).end();
      const isProxy = socket.localAddress === '127.0.0.1' && headers.host?.endsWith('.test');
      response.end(`${url.split('/').at(-1)}.${isProxy ? 'print' : 'other'}`);
    });
    const port = await freePort();
    await once(server.listen(port, '127.0.0.1'), 'listening');
    const foreign = createServer((_, response) => void response.writeHead(404).end());
    await once(foreign.listen(port, '127.0.0.2'), 'listening');
    const { certificate: cert, key } = issue(t.testdir(), 'cdn');
    const secure = createSecureServer({ cert, key }, ({ url = '' }, response) => {
      response.end(`${url.split('/').at(-1)}.print`);
    });
    await once(secure.listen(0, '127.0.0.1'), 'listening');
    const records: Record<string, string[]> = {
      'cdn.test': ['127.0.0.1'],
      'away.test': ['127.0.0.1'],
      'good.test': ['127.0.0.1'],
      'stale.test': ['127.0.0.1', '::ffff:127.0.0.2'],
      'dead.test': ['127.0.0.1', '127.0.0.3'],
      'blocked.test': ['0.0.0.0'],
    };
    const socket = createSocket('udp4').on('message', (message, from) => {
      const { id, questions = [] } = dns.decode(message);
      const { name = '', type } = questions[0] ?? {};
      const answers = (records[name] ?? [])
        .filter((data) => data.includes(':') === (type === 'AAAA'))
        .map((data) => ({ name, type: type as 'A', data }));
      const flags =
        dns.RECURSION_AVAILABLE | (name === 'failing.test' ? 2 : name in records ? 0 : 3);
      socket.send(
        dns.encode({ type: 'response', id, flags, questions, answers }),
        from.port,
        from.address,
      );
    });
    await once(socket.bind(0, '127.0.0.1'), 'listening');
    t.teardown(() => {
      for (const one of [server, foreign, secure, socket]) one.close();
    });
    const check = (name: string, thumbprint = 'print') =>
      checkHostName(name, {
        thumbprint,
        port,
        securePort: portOf(secure),
        signal,
        resolver: `127.0.0.1:${portOf(socket)}`,
      });
    t.strictSame(await check('good.test'), { verdict: 'reached', detail: '' });
    t.match(await check('cdn.test'), { verdict: 'reached' }, 'a redirect to HTTPS is followed');
    t.match(await check('away.test'), { verdict: 'foreign', detail: /301$/ });
    t.match(await check('good.test', 'of another swarm'), { verdict: 'foreign' });
    t.match(await check('stale.test'), { verdict: 'foreign', detail: /^its AAAA record .* 404$/ });
    t.match(await check('dead.test'), { verdict: 'silent', detail: /127.0.0.3 .*ECONNREFUSED/ });
    t.match(await check('blocked.test'), {
      verdict: 'foreign',
      detail: /no address that an issuer can reach/,
    });
    t.match(await check('missing.test'), { verdict: 'unresolved' });
    t.match(await check('failing.test'), { verdict: 'silent', detail: /DNS server/ });
    const unroutable = { address: '2001:db8::1', result: 'unroutable', detail: '' } as const;
    t.equal(evaluateProbes([unroutable, { ...unroutable, result: 'reached' }]).verdict, 'reached');
    t.equal(evaluateProbes([unroutable]).verdict, 'silent');
  },
);
