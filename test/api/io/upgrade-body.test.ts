import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import type { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { readUpgradeBody } from '../../../src/api/io/http.ts';

/** Sends an upgrade request whose bytes after the headers arrive in two parts. @returns The body and the input. */
async function upgrade(size: number, first: string, second: string): Promise<string[]> {
  await using server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  client.on('error', () => {});
  const headers = `Host: a\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: ${size}`;
  client.write(`POST / HTTP/1.1\r\n${headers}\r\n\r\n${first}`);
  // The server closes the connection unless the listener is still there when the body ends.
  const [request, socket, head] = await new Promise<[IncomingMessage, Duplex, Buffer]>((resolve) =>
    server.on('upgrade', (...event) => resolve(event)),
  );
  client.end(second);
  try {
    const { body, input } = await readUpgradeBody(request, head);
    return [`${body}`, `${input}${await text(socket)}`];
  } finally {
    socket.destroy();
    client.destroy();
  }
}

t.test('the body is separated from the input, wherever the packets are split', async (t) => {
  const body = '{"Tty":true}';
  const bytes = `${body}input`;
  for (let split = 0; split <= bytes.length; split++)
    t.strictSame(
      await upgrade(body.length, bytes.slice(0, split), bytes.slice(split)),
      [body, 'input'],
      `at ${split}`,
    );
});

t.test('the body is limited to 64 KiB', async (t) => {
  const send = (size: number) => upgrade(size, 'x'.repeat(size), '');
  t.equal((await send(65_536))[0]?.length, 65_536);
  await t.rejects(send(65_537), /the request body is too large/);
});
