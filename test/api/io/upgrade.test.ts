import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { splice, type Upstream } from '../../../src/api/io/upstream.ts';

const echo: Upstream = {
  name: 'echo',
  prefix: '',
  headers: {},
  apiVersion: '1.41',
  connect: async () => new PassThrough(),
};

const BODIES = {
  'Accept: */*': '',
  'Content-Length: 0': '',
  'Content-Length: 7': '{"a":1}',
  'Transfer-Encoding: chunked': '7\r\n{"a":1}\r\n0\r\n\r\n',
};

t.test('an upgrade reaches its upstream unchanged, wherever its bytes are split', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  server.on('upgrade', (request, socket, head) => void splice(echo, request, socket, head));
  t.teardown(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  for (const [header, body] of Object.entries(BODIES)) {
    const headers = `POST /exec/e/start HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n${header}\r\n\r\n`;
    const sent = `${headers}${body}input`;
    for (let at = headers.length; at <= sent.length; at++) {
      const client = connect({ host: '127.0.0.1', port, allowHalfOpen: true });
      client.write(sent.slice(0, at));
      await once(server, 'upgrade');
      client.end(sent.slice(at));
      t.equal(await text(client), sent, `${header}, split at ${at}`);
    }
  }
});
