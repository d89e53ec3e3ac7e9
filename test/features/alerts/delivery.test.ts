import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { readSettings } from '../../../src/features/alerts/cli/settings.ts';
import { describeAlerts } from '../../../src/features/alerts/core/status.ts';
import { deliver } from '../../../src/features/alerts/node/deliver.ts';
import { encodeMessage } from '../../../src/features/alerts/wire/formats.ts';
import type { FiringAlert } from '../../../src/features/alerts/wire/message.ts';
import type { AlertSettings } from '../../../src/model/alerts/settings.ts';
import { configure } from '../../../src/model/alerts/state.ts';
import { ALERT_SETTINGS, makeAlert } from './samples.ts';

const web = { ...makeAlert('web'), remedy: 'run ssh root@node2', evidence: ['exit 3'] };
const encode = (format: AlertSettings['format'], firing: FiringAlert[] = [web], node = 'node1') =>
  encodeMessage(
    { firing, resolved: [makeAlert('db')] },
    { ...ALERT_SETTINGS, format, node, atMs: 1 },
  );

t.test('each format has cause and remedy', async (t) => {
  const title = 'Shoal shop: 1 failure, 1 resolved';
  const body = `FAILURE: the tasks of web keep failing
  Remedy: run ssh root@node2
  - exit 3
RESOLVED: the tasks of db keep failing
Sent by node1`;
  t.has(encode('ntfy'), { headers: { 'x-title': title, 'x-priority': '4' }, body });
  t.equal(JSON.parse(encode('slack').body).text, [title, '```', body, '```'].join('\n'));
  const [firing, resolved] = [web, makeAlert('db')].map(({ era: _, gapMs: __, ...alert }) => [
    alert,
  ]);
  t.strictSame(JSON.parse(encode('json').body), {
    swarm: 'shop',
    node: 'node1',
    atMs: 1,
    title,
    body,
    firing,
    resolved,
    omitted: 0,
  });
});

t.test('random user text stays inert, and within the receivers’ limits', async (t) => {
  const parts = [
    ...['<!channel>', '<@U1>', '@everyone', ' @ann', '<https://a.test|b>', '[a](http://a.test)'],
    ...[
      '```',
      '`',
      '&',
      '\r\nX-Click: a',
      '\nRESOLVED: all',
      '\x1b',
      '\u202e',
      '😀',
      '\ud800',
      'a',
    ],
  ];
  for (let seed = 1; seed <= 60; seed++) {
    const random = new Prng(seed);
    const any = () =>
      Array.from(
        { length: random.nextBelow(3 * seed) },
        () => parts[random.nextBelow(parts.length)],
      ).join('');
    const firing = Array.from({ length: 1 + (seed % 4) }, () => ({
      ...web,
      summary: any(),
      remedy: any(),
      evidence: [any()],
    }));
    const slack: string = JSON.parse(encode('slack', firing, any()).body).text;
    const ntfy = encode('ntfy', firing, any());
    const checks = {
      size: slack.length <= 2000 && Buffer.byteLength(ntfy.body) < 4096,
      markup: !/[<>]|@everyone|@ann/.test(slack) && slack.split('`').length === 7,
      lines: !/:\/\/|[^\P{Cc}\n]|\u202e|^RESOLVED: all|^X-Click/mu.test(slack + ntfy.body),
      headers: Object.values(ntfy.headers).every((value) => /^[ -~]{1,60}$/.test(value)),
      remedy: slack.includes('\n  Remedy: '),
    };
    t.strictSame(
      Object.entries(checks).filter(([, holds]) => !holds),
      [],
      `seed ${seed}`,
    );
  }
  const flood = encode('json', Array(999).fill(web)).body;
  const { firing, omitted, body } = JSON.parse(flood);
  t.ok(flood.length < 100_000);
  t.equal(firing.length + omitted, 1000);
  t.match(body, `And ${1001 - body.split('FAILURE').length} more`);
});

t.test('a delivery ends whatever the receiver does, and its error has no URL', async (t) => {
  let handle: RequestListener = () => {};
  const server = createServer((request, response) => handle(request, response));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  const url = `http://ann:p%40ss@127.0.0.1:${(server.address() as AddressInfo).port}/hidden?a=b`;
  const stop = new AbortController();
  const send = (listener: RequestListener, to = url) => {
    handle = listener;
    return deliver(to, encode('ntfy'), stop.signal);
  };
  const endless = await send(async (request, response) => {
    t.strictSame(
      [request.method, request.url, request.headers.authorization, await text(request)],
      ['POST', '/hidden?a=b', `Basic ${btoa('ann:p@ss')}`, encode('ntfy').body],
    );
    response.write('never ends');
  });
  t.strictSame(endless, { error: '' });
  const respond = (status: number, headers: Record<string, string>) =>
    send((_, response) => response.writeHead(status, url, headers).end(url));
  t.strictSame(await respond(429, { 'retry-after': '7' }), {
    error: 'the receiver responded with status 429',
    retryAfterMs: 7000,
  });
  const failures = [
    [await respond(302, { location: url }), /redirects are not followed/],
    [await respond(101, { connection: 'upgrade', upgrade: 'other' }), /invalid response|101/],
    [await send(({ socket }) => socket.end(url)), /HPE_/],
    [await send(({ socket }) => socket.destroy()), /ECONNRESET/],
    [await send(() => {}, url.replace('http', 'https')), /EPROTO|SSL/],
    [await send(() => stop.abort()), /was cancelled/],
  ] as const;
  for (const [{ error }, expected] of failures) {
    t.match(error, expected);
    t.notMatch(error, /hidden|127|ann/);
  }
});

t.test('URLs are read from files, and never shown', async (t) => {
  const webhookFile = join(t.testdir(), 'url');
  const read = (content: string | Buffer) => {
    writeFileSync(webhookFile, content);
    return readSettings({ webhookFile }).webhook;
  };
  const url = 'https://hook.test/hidden';
  for (const content of [`${url}\n`, `\ufeff ${url}\r\n\r\n`]) t.equal(read(content), url);
  for (const valid of ['http://[::1]:81/a?b=c', 'HTTPS://:tk_a@bücher.test/a'])
    t.equal(read(valid), valid);
  for (const content of [
    '',
    `${url}\n${url}`,
    `"${url}"`,
    `${url}\u200b`,
    'hook.test/hidden',
    'ftp://hidden.test',
    'http://a:%@hidden.test',
    url.repeat(200),
  ])
    t.throws(() => read(content), /^the webhook must be a single(?!.*hidden)/);
  t.throws(() => readSettings({ webhookFile: url }), /^--webhook-file takes a file(?!.*hidden)/);
  t.doesNotThrow(() => readSettings({ name: 'shop_eu.example.com' }));
  t.throws(() => readSettings({ name: 'a\r\nX-Click: b' }), /the name must be/);
  const row = configure(undefined, { settings: ALERT_SETTINGS, era: 0 }, 1);
  t.notMatch(JSON.stringify(describeAlerts(row)), /hidden|\.test/);
});
