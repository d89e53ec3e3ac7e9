import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import t from 'tap';
import {
  frameMessage,
  MessageSplitter,
} from '../../../../src/dataplane/names/io/stream-messages.ts';
import { type Ask, DnsTcpConnections } from '../../../../src/dataplane/names/io/tcp-connections.ts';
import { fc } from '../../../support/properties.ts';
import { until, type Wait } from '../../../support/until.ts';
import { useVirtualClock } from '../../../support/virtual-clock.ts';

type Teardown = { teardown(work: () => unknown): unknown };
const SOON_MS = 10_000;

const WAIT: Wait = { timeoutMs: SOON_MS, pollMs: 0 };

interface Bed {
  readonly connections: DnsTcpConnections;
  /** Opens a client's connection, accepted by the server. */
  open(): Promise<Socket>;
}

async function makeBed(t: Teardown, ask: Ask, queryTimeoutMs?: number): Promise<Bed> {
  const connections = new DnsTcpConnections(ask, queryTimeoutMs);
  let accepted = 0;
  const server = createServer((socket) => {
    accepted += 1;
    connections.add(socket);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => {
    connections.close();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  const open = async () => {
    const before = accepted;
    const socket = connect(port, '127.0.0.1');
    socket.on('error', () => undefined);
    t.teardown(() => socket.destroy());
    await until('accepted', WAIT, () => accepted > before);
    return socket;
  };
  return { connections, open };
}

const echo: Ask = (query, send) => send(Buffer.from(query));
const query = (number: number, bytes = 20) => {
  const message = Buffer.alloc(bytes);
  message.writeUInt32BE(number, 0);
  return frameMessage(message);
};

/** Collects the numbers of the answers. */
function answersOf(socket: Socket): readonly number[] {
  const splitter = new MessageSplitter();
  const numbers: number[] = [];
  socket.on('data', (chunk: Buffer) => {
    splitter.push(chunk);
    for (let next = splitter.take(); next !== undefined; next = splitter.take())
      numbers.push(next.readUInt32BE(0));
  });
  return numbers;
}

const isClosed = (socket: Socket) => socket.closed || socket.readableEnded;

t.test('splits a stream into the same messages, however it is chunked', async (t) => {
  const messages = fc.array(fc.uint8Array({ maxLength: 300 }), { maxLength: 20 });
  await fc.assert(
    fc.property(messages, fc.array(fc.integer({ min: 1, max: 500 })), (sent, cuts) => {
      const wire = Buffer.concat(sent.map((message) => frameMessage(Buffer.from(message))));
      const splitter = new MessageSplitter(300);
      const taken: Buffer[] = [];
      let at = 0;
      for (const cut of [...cuts, wire.length]) {
        splitter.push(wire.subarray(at, at + cut));
        at += cut;
        for (let next = splitter.take(); next !== undefined; next = splitter.take())
          taken.push(next);
      }
      return (
        taken.length === sent.length &&
        taken.every((message, index) => message.equals(sent[index] ?? Buffer.alloc(0)))
      );
    }),
    { numRuns: 200 * Number(process.env['FUZZ_FACTOR'] ?? 1) },
  );
  const splitter = new MessageSplitter(300);
  splitter.push(Buffer.concat([query(1), Buffer.from([0x01, 0x2d]), Buffer.alloc(301)]));
  t.equal(splitter.isOversized, false);
  t.equal(splitter.take()?.length, 20);
  t.equal(splitter.take(), undefined, 'complete, but oversized');
  t.equal(splitter.isOversized, true);
});

t.test('closes no other connection, whatever bytes a client sends', async (t) => {
  const { connections, open } = await makeBed(t, echo);
  const asking = await open();
  const answers = answersOf(asking);
  const noise = fc.array(fc.uint8Array({ minLength: 1, maxLength: 2000 }), { maxLength: 5 });
  let sent = 0;
  for (const chunks of await fc.sample(noise, { numRuns: 100, seed: 7 })) {
    const socket = await open();
    for (const chunk of chunks) socket.write(chunk);
    socket.resume();
    socket.end();
    sent += 1;
    asking.write(query(sent));
    await until('the other client is answered', WAIT, () => answers.length === sent);
  }
  t.ok(connections.counters.queriesOversized > 0, 'some announced oversized queries');
  await until('the others are closed', WAIT, () => connections.size === 1);
});

t.test('evicts the least recently active connection at the limit', async (t) => {
  const { connections, open } = await makeBed(t, echo);
  const first = await open();
  const answers = answersOf(first);
  const idle: Socket[] = [];
  for (let count = 1; count < 64; count++) idle.push(await open());
  first.write(query(1));
  await until('answered', WAIT, () => answers.length === 1);
  t.equal(connections.counters.connectionsEvicted, 0);

  for (let count = 0; count < 200; count++) {
    const late = await open();
    const heard = answersOf(late);
    late.write(query(count));
    await until('a new client is answered', WAIT, () => heard.length === 1);
    if (count % 10 === 0) {
      first.write(query(2));
      await until('the active client is answered', WAIT, () => answers.length === 2 + count / 10);
    }
    t.ok(connections.size <= 64);
  }
  t.equal(connections.counters.connectionsEvicted, 200);
  await until('idle connections are closed', WAIT, () =>
    idle.every((socket) => socket.destroyed || isClosed(socket.resume())),
  );
  t.notOk(first.destroyed);
});

t.test('closes connections that send no complete query in time', async (t) => {
  useVirtualClock(t, { hasRealIo: true });
  const { connections, open } = await makeBed(t, echo, 1000);
  const half = await open();
  half.write(query(1).subarray(0, 10));
  const slow = await open();
  const silent = await open();
  for (const socket of [half, slow, silent]) socket.resume();
  let at = 0;
  const wire = query(1, 2000);
  const timer = setInterval(() => {
    slow.write(wire.subarray(at, at + 1));
    at += 1;
  }, 20);
  t.teardown(() => clearInterval(timer));
  const busy = await open();
  const answers = answersOf(busy);
  const asking = setInterval(() => busy.write(query(2)), 20);
  t.teardown(() => clearInterval(asking));
  await until('all three are closed', WAIT, () => connections.counters.connectionsExpired === 3);
  t.ok(answers.length > 3, 'the active client continues');
  t.notOk(busy.destroyed);
  t.equal(connections.size, 1);
});

t.test('closes a connection that announces an oversized query', async (t) => {
  const { connections, open } = await makeBed(t, echo);
  const socket = await open();
  const answers = answersOf(socket);
  socket.write(Buffer.concat([query(1), Buffer.from([0xff, 0xff, 0, 0])]));
  await until('closed', WAIT, () => socket.destroyed);
  t.strictSame(answers, [1], 'the query before it is answered');
  t.equal(connections.counters.queriesOversized, 1);
});

t.test('pauses a client that does not read its replies', async (t) => {
  let asked = 0;
  const large = Buffer.alloc(16_000);
  const ask: Ask = (message, send) => {
    asked += 1;
    const reply = Buffer.from(large);
    message.copy(reply, 0, 0, 4);
    send(reply);
  };
  // The second client is idle during the transfer, which can outlast the default idle timeout.
  const { connections, open } = await makeBed(t, ask, 600_000);
  const socket = await open();
  const COUNT = 20_000;
  socket.write(Buffer.concat(Array.from({ length: COUNT }, (_, at) => query(at))));
  socket.pause();
  let last = -1;
  await until('paused', WAIT, () => {
    const isPaused = asked > 0 && asked === last;
    last = asked;
    return isPaused;
  });
  const other = await open();
  const heard = answersOf(other);
  other.write(query(1));
  await until('another client is answered', WAIT, () => heard.length === 1);
  // The replies have 320 MB, of which the kernel buffers some.
  t.ok(asked < COUNT / 4, `${asked} of ${COUNT} answered`);

  const answers = answersOf(socket);
  socket.resume();
  await until('all are answered once the client reads', 120_000, () => answers.length === COUNT);
  t.ok(
    answers.every((number, at) => number === at),
    'in order',
  );
  t.equal(connections.size, 2);
});

t.test('limits queries that wait for upstream servers per connection', async (t) => {
  const waiting: (() => void)[] = [];
  const { open } = await makeBed(t, (message, send) => {
    waiting.push(() => send(Buffer.from(message)));
  });
  const socket = await open();
  const answers = answersOf(socket);
  socket.write(Buffer.concat(Array.from({ length: 100 }, (_, at) => query(at))));
  await until('the limit is reached', WAIT, () => waiting.length === 16);
  const other = await open();
  other.write(query(1));
  await until('another client’s query is forwarded', WAIT, () => waiting.length === 17);
  t.equal(waiting.length, 17, 'no further one of the first client');
  for (let done = 0; answers.length < 100; done++) {
    await until('a query is forwarded', WAIT, () => waiting.length > done);
    waiting[done]?.();
    await until('its reply arrives', WAIT, () => answers.length >= Math.min(done, 100));
  }
  t.equal(answers.length, 100);
});

t.test('serves clients round-robin', async (t) => {
  const order: number[] = [];
  const { open } = await makeBed(t, (message, send) => {
    order.push(message.readUInt32BE(0));
    send(Buffer.from(message));
  });
  const [greedy, modest] = [await open(), await open()];
  for (const socket of [greedy, modest]) socket.resume();
  greedy.write(Buffer.concat(Array.from({ length: 2000 }, () => query(1))));
  modest.write(query(2));
  await until('all queries arrive', WAIT, () => order.length === 2001);
  t.ok(order.indexOf(2) < 1000, `after ${order.indexOf(2)} queries of the other client`);
});

t.test('answers a client that has sent FIN', async (t) => {
  const { connections, open } = await makeBed(t, echo);
  const socket = await open();
  const answers = answersOf(socket);
  socket.end(Buffer.concat([query(1), query(2)]));
  await until('both queries are answered', WAIT, () => answers.length === 2);
  await until('closed', WAIT, () => connections.size === 0);
});
