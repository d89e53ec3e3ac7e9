import { getEventListeners, once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { requestChunks, requestOperation } from '../../../src/api/io/upstream.ts';
import { IdleTimeout, watchPauses } from '../../../src/base/io/watch-pauses.ts';
import { temporaryFolder } from '../harness.ts';

async function serve(t: Test, listener: RequestListener) {
  const socket = join(temporaryFolder(t), 'api');
  const server = createServer(listener);
  await once(server.listen(socket), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return {
    name: 'node',
    prefix: '',
    headers: {},
    apiVersion: '1.45',
    connect: async () => connect(socket),
  };
}

t.test('silence ends a request, before and after the headers', async (t) => {
  const upstream = await serve(t, ({ url }, response) => url === '/body' && response.write('a'));
  for (const path of ['/head', '/body']) {
    const read = requestChunks(upstream, { path, idleMsMax: 200 }, new AbortController().signal);
    t.type(
      await read.then(({ chunks }) => text(chunks)).catch((error) => error),
      IdleTimeout,
      path,
    );
  }
});

t.test('a slow reader does not count as silence', async (t) => {
  const body = new PassThrough();
  body.write('a');
  const chunks = watchPauses(body, 10);
  await chunks.next();
  await delay(30);
  body.end('b');
  t.equal(await text(chunks), 'b');
});

t.test('only a complete result is the success of a long operation', async (t) => {
  const { signal } = new AbortController();
  for (const [body, expected] of Object.entries({
    '\n\n{"result":{"a":1}}\n': { result: { a: 1 } },
    '\n{"error":"full"}\n': { error: 'full' },
    '{"message":"forbidden"}': { error: 'forbidden' },
    '{"result":{},"error":7}': {},
    '\n{"resu': {},
    null: {},
  })) {
    const upstream = await serve(t, (_, response) => response.end(body));
    t.strictSame(await requestOperation(upstream, { path: '/' }, signal), expected);
  }
  t.strictSame(getEventListeners(signal, 'abort'), []);
});

t.test('cancelling a long operation closes its connection', async (t) => {
  const own = new AbortController();
  let closed: Promise<unknown> | undefined;
  const upstream = await serve(t, (_, response) => {
    closed = once(response, 'close');
    own.abort(new Error('cancelled'));
  });
  await t.rejects(requestOperation(upstream, { path: '/' }, own.signal), /cancelled/);
  t.ok(await closed);
});
