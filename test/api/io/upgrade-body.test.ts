import type { IncomingMessage } from 'node:http';
import { PassThrough } from 'node:stream';
import t from 'tap';
import { readUpgradeBody } from '../../../src/api/io/http.ts';

/** As on Node 20, which leaves the body of an upgrade request on the connection. */
const requestWith = (bytes: number) =>
  ({
    headers: { 'content-length': String(bytes) },
    complete: true,
    readableLength: 0,
  }) as IncomingMessage;

t.test('the body is separated from the input, wherever the packets are split', async (t) => {
  const body = '{"Tty":true}';
  const bytes = Buffer.from(`${body}input`);
  for (let split = 0; split <= bytes.length; split++) {
    const socket = new PassThrough();
    const reading = readUpgradeBody(requestWith(body.length), socket, bytes.subarray(0, split));
    socket.write(bytes.subarray(split));
    const result = await reading;
    t.strictSame(
      [`${result.body}`, `${result.input}${socket.read() ?? ''}`, socket.destroyed],
      [body, 'input', false],
      `at ${split}`,
    );
  }
});

t.test('the body is limited to 64 KiB', async (t) => {
  const read = (bytes: number) =>
    readUpgradeBody(requestWith(bytes), new PassThrough(), Buffer.alloc(bytes));
  t.equal((await read(65_536)).body.length, 65_536);
  await t.rejects(read(65_537), /the request body is too large/);
});
