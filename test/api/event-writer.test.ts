import { once } from 'node:events';
import { createServer, get } from 'node:http';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { EVENT_BACKLOG_CHARS_MAX, EventWriter } from '../../src/api/io/event-writer.ts';

const lineOf = (n: number) => `${String(n).padStart(99)}\n`;

async function openStream(t: Pick<typeof import('tap').default, 'teardown'>) {
  const server = createServer().listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const request = get({ host: '127.0.0.1', port: (server.address() as { port: number }).port });
  const [, response] = await once(server, 'request');
  response.flushHeaders();
  const [client] = await once(request, 'response');
  return { writer: new EventWriter(response), response, client };
}

t.test('a backlog waits outside the socket, and arrives whole before the end', async (t) => {
  const { writer, response, client } = await openStream(t);
  const lines = Array.from({ length: EVENT_BACKLOG_CHARS_MAX / 110 }, (_, n) => lineOf(n));
  for (const line of lines) writer.write(line);
  t.ok(response.writableLength <= 2 * response.writableHighWaterMark);
  writer.end();
  t.equal(await text(client), lines.join(''));
});

t.test(
  'a client that reads again gets its backlog, and one that does not is dropped',
  async (t) => {
    const { writer, response, client } = await openStream(t);
    for (let n = 0; n < 5000; n++) writer.write(lineOf(n));
    let received = 0;
    for await (const chunk of client.iterator({ destroyOnReturn: false })) {
      received += chunk.length;
      if (received === 500_000) break;
    }
    client.on('error', () => {});
    for (let n = 0; n < EVENT_BACKLOG_CHARS_MAX / 50; n++) writer.write(lineOf(n));
    t.ok(response.destroyed);
  },
);
