import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import t from 'tap';
import { openPullProxy } from '../../../src/agent/host/pull-proxy.ts';
import { Throttle } from '../../../src/base/io/throttle.ts';
import { freePort } from '../../support/free-port.ts';

t.test('a throttle spaces bytes evenly and saves no credit while idle', async (t) => {
  const throttle = new Throttle(10_000);
  const waits = [1000, 1000, 1000, 9000, 9000].map((nowMs) => throttle.reserve(500, nowMs));
  t.strictSame(waits, [0, 50, 100, 0, 50]);
});

t.test('the pull proxy throttles both directions, and refuses other requests', async (t) => {
  const echo = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket));
  await once(echo.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void echo.close());
  const throttle = new Throttle(1e6);
  const reserved = t.capture(throttle, 'reserve', throttle.reserve);
  const port = await freePort();
  t.teardown(await openPullProxy(port, throttle));
  const send = (line: string, body = Buffer.alloc(0)) =>
    connect(port, '127.0.0.1').end(
      Buffer.concat([Buffer.from(`${line} HTTP/1.1\r\nHost: x\r\n\r\n`), body]),
    );

  const body = randomBytes(200_000);
  const target = `CONNECT 127.0.0.1:${(echo.address() as AddressInfo).port}`;
  const reply = await buffer(send(target, body));
  t.ok(reply.equals(Buffer.concat([Buffer.from('HTTP/1.1 200 OK\r\n\r\n'), body])));
  t.equal(
    reserved().reduce((sum, { args }) => sum + args[0], 0),
    2 * body.length,
  );

  echo.close();
  for (const [line, status] of [
    [target, 502],
    ['CONNECT 127.0.0.1:70000', 400],
    ['CONNECT 127.0.0.1', 400],
    ['GET /', 405],
  ] as const)
    t.match(await text(send(line)), `HTTP/1.1 ${status}`, line);
  await t.rejects(openPullProxy(port, throttle), /pull-proxy-port \d+ is in use by/);
});
