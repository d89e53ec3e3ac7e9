import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { Duplex, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import t, { type Test } from 'tap';
import { until } from '../../support/until.ts';
import { Planes } from './planes.ts';

const never = new AbortController().signal;

/** Like node:stream/consumers, but keeps the writable side open. */
async function buffer(stream: Readable): Promise<Buffer> {
  const chunks: Buffer[] = [];
  stream.on('data', (chunk: Buffer) => chunks.push(chunk));
  await once(stream, 'end');
  return Buffer.concat(chunks);
}

async function twoPlanes(t: Test): Promise<Planes> {
  const planes = new Planes();
  t.teardown(() => planes.close());
  await planes.add('a', 'b');
  planes.setMembers();
  return planes;
}

t.test('transfers bytes in both directions, with half-close', async (t) => {
  const planes = await twoPlanes(t);
  const heard: string[] = [];
  planes.get('b').tunnels.onTunnel((tunnel, from) => {
    heard.push(from);
    // Replies after the peer closed its side.
    void buffer(tunnel).then((bytes) => tunnel.end(`${bytes.length} bytes`));
  });
  const tunnel = await planes.get('a').tunnels.open('b', never);
  const bytes = Buffer.alloc(5_000_000, 'x');
  tunnel.end(bytes);
  t.equal(String(await buffer(tunnel)), '5000000 bytes');
  t.strictSame(heard, ['a'], 'the sender is known');
  await t.resolves(until(() => planes.get('b').stats().tunnels === 0));
  t.equal(planes.get('a').stats().tunnels, 0);
});

t.test('tunnels survive when two members dial each other at once', async (t) => {
  const planes = await twoPlanes(t);
  const [a, b] = [planes.get('a'), planes.get('b')];
  for (const plane of [a, b]) plane.tunnels.onTunnel((tunnel) => tunnel.pipe(tunnel));
  const tunnels = await Promise.all([a.tunnels.open('b', never), b.tunnels.open('a', never)]);
  for (const plane of [a, b]) t.equal(plane.stats().counters['dials'], 1);
  for (const tunnel of tunnels) t.equal(String(await buffer(tunnel.end('echo'))), 'echo');
});

t.test('delivers bytes unchanged and in order', async (t) => {
  const planes = await twoPlanes(t);
  planes.get('b').tunnels.onTunnel((tunnel) => void pipeline(tunnel, tunnel).catch(() => {}));
  const tunnel = await planes.get('a').tunnels.open('b', never);
  const bytes = Buffer.alloc(3_000_000);
  for (let i = 0; i < bytes.length; i += 4) bytes.writeUInt32BE(i, i);
  const back = buffer(tunnel);
  for (let i = 0; i < bytes.length; i += 70_001) tunnel.write(bytes.subarray(i, i + 70_001));
  tunnel.end();
  t.ok(bytes.equals(await back));
});

t.test('a paused reader stops the writer without data loss', async (t) => {
  const planes = await twoPlanes(t);
  const opened = new Promise<Duplex>((resolve) => {
    planes.get('b').tunnels.onTunnel(resolve);
  });
  const sender = await planes.get('a').tunnels.open('b', never);
  const reader = await opened;
  const chunk = Buffer.alloc(65_536, 1);
  // Reads fast at first, so that the window grows to its limit.
  let readBytes = 0;
  reader.on('data', (bytes: Buffer) => {
    readBytes += bytes.length;
  });
  let sentBytes = 0;
  let isOver = false;
  const sending = (async () => {
    while (!isOver) {
      sentBytes += chunk.length;
      if (!sender.write(chunk)) await once(sender, 'drain');
    }
    sender.end();
  })();
  await t.resolves(until(() => readBytes > 20_000_000));
  reader.pause();
  // No event reports a full window: the writer has stopped once it sends nothing for a while.
  const standsStill = async () => {
    const before = sentBytes;
    await new Promise((resolve) => setTimeout(resolve, 300));
    return before === sentBytes;
  };
  await t.resolves(until(standsStill, 5_000), 'the writer waits');
  t.ok(sentBytes - readBytes < 8_000_000, `${sentBytes - readBytes} bytes in flight`);
  isOver = true;
  reader.resume();
  await sending;
  await once(reader, 'end');
  t.equal(readBytes, sentBytes);
});

t.test('a reader that pauses again and again loses no data', async (t) => {
  const planes = await twoPlanes(t);
  const sentBytes = 12 << 20;
  planes.get('b').tunnels.onTunnel((tunnel) => {
    for (let at = 0; at < sentBytes; at += 65_536) tunnel.write(Buffer.alloc(65_536));
    tunnel.end();
  });
  let readBytes = 0;
  let pauses = 0;
  for await (const chunk of await planes.get('a').tunnels.open('b', never)) {
    readBytes += chunk.length;
    if (pauses++ < 5) await new Promise((resolve) => setTimeout(resolve, 300));
  }
  t.equal(readBytes, sentBytes);
});

t.test('carries HTTP, including an upgrade', async (t) => {
  const planes = await twoPlanes(t);
  const server = createServer((_request, response) => response.end('hello'));
  server.on('upgrade', (_request, socket) => {
    socket.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n');
    void buffer(socket).then((bytes) => socket.end(`got ${bytes}`));
  });
  planes.get('b').tunnels.onTunnel((tunnel) => server.emit('connection', tunnel));
  const open = () => planes.get('a').tunnels.open('b', never);

  const tunnel = await open();
  const plain = request({ path: '/', createConnection: () => tunnel }).end();
  const [response] = await once(plain, 'response');
  t.equal(String(await buffer(response)), 'hello');

  const second = await open();
  const upgrade = request({
    path: '/',
    createConnection: () => second,
    headers: { connection: 'Upgrade', upgrade: 'tcp' },
  }).end();
  const [, socket] = (await once(upgrade, 'upgrade')) as [unknown, Duplex];
  socket.end('words');
  t.equal(String(await buffer(socket)), 'got words');
});

t.test('a broken tunnel is an error on both sides', async (t) => {
  const planes = await twoPlanes(t);
  const opened = new Promise<Duplex>((resolve) => {
    planes.get('b').tunnels.onTunnel(resolve);
  });
  const tunnel = await planes.get('a').tunnels.open('b', never);
  const other = await opened;
  tunnel.write('half a sen');
  t.equal(String((await once(other, 'data'))[0]), 'half a sen');
  const failures = Promise.all([once(other, 'error'), once(tunnel, 'error')]);
  planes.get('b').setAdmitted(new Map());
  await failures;
  t.equal(planes.get('a').stats().tunnels, 0);
});

t.test('destroying a tunnel is an error on the other side', async (t) => {
  const planes = await twoPlanes(t);
  const opened = new Promise<Duplex>((resolve) => {
    planes.get('b').tunnels.onTunnel(resolve);
  });
  const tunnel = await planes.get('a').tunnels.open('b', never);
  const other = await opened;
  tunnel.destroy();
  await once(other, 'error');
});

t.test('fails without a listener and for unknown, removed or dead members', async (t) => {
  const planes = await twoPlanes(t);
  const { tunnels } = planes.get('a');
  const quiet = await tunnels.open('b', never);
  await once(quiet, 'error');

  await t.rejects(tunnels.open('nobody', never), {
    code: 'SWARM_UNREACHABLE',
    message: /its gossip port is open/,
  });

  planes.get('b').tunnels.onTunnel((tunnel) => tunnel.resume());
  planes.get('b').setAdmitted(new Map());
  const a = planes.get('a');
  await t.resolves(until(() => a.stats().connections === 0));
  await t.rejects(tunnels.open('b', never), { code: 'SWARM_UNREACHABLE' });

  planes.setMembers();
  const message = `its port ${planes.get('b').port}/tcp is open`;
  await planes.get('b').close();
  await t.rejects(tunnels.open('b', never), { code: 'SWARM_UNREACHABLE', message }, 'gone');
  await t.rejects(tunnels.open('b', AbortSignal.abort(new Error('enough'))), { message: 'enough' });
});

t.test('limits tunnels per member', async (t) => {
  const planes = await twoPlanes(t);
  const { tunnels } = planes.get('a');
  planes.get('b').tunnels.onTunnel((tunnel) => tunnel.on('error', () => {}).resume());
  const open: Duplex[] = [];
  for (let i = 0; i < 64; i++) open.push(await tunnels.open('b', never));
  await t.rejects(tunnels.open('b', never), { code: 'SWARM_EXHAUSTED' });
  const first = open[0];
  if (first !== undefined) await once(first.destroy(), 'close');
  await tunnels.open('b', never);
});

t.test('corked writes travel as one message', async (t) => {
  const planes = await twoPlanes(t);
  const opened = new Promise<Duplex>((resolve) => {
    planes.get('b').tunnels.onTunnel(resolve);
  });
  const sender = await planes.get('a').tunnels.open('b', never);
  const first = once(await opened, 'data');
  sender.cork();
  for (const piece of ['2', '\r\n', Buffer.from('ab'), '\r\n']) sender.write(piece);
  sender.uncork();
  t.equal(String(await first), '2\r\nab\r\n');
});
