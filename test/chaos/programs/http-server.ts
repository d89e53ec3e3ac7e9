/**
 * `http-server.js [PORT [UDP_PORT]]`: a task behind a published port.
 *
 * Responds with `SLOT VERSION` from its environment; `/slow?ms=N` takes N milliseconds. On SIGTERM it stops listening and
 * closes each connection after its current response. SIGUSR2 toggles a delay of every response, SIGHUP toggles resetting
 * every connection that sends a request. UDP_PORT echoes datagrams.
 */
import { createSocket } from 'node:dgram';
import { createServer } from 'node:http';
import { Server } from 'node:net';

const CHUNK = Buffer.alloc(16 * 1024, 'x');
const CHUNK_MS = 100;
/** Idle connections are closed this long after SIGTERM. */
const GRACE_MS = 5_000;
/** Below the timeout after which a backend counts as hung. */
const DELAY_MS = 900;

const [, , port = '80', udpPort] = process.argv;
const body = `${process.env['SLOT'] ?? '?'} ${process.env['VERSION'] ?? '1'}\n`;
let isEnding = false;
let isSlow = false;
let isResetting = false;

const server = createServer((request, response) => {
  if (isResetting) {
    request.socket.resetAndDestroy();
    return;
  }
  if (isEnding) response.setHeader('Connection', 'close');
  const ms = Number(/^\/slow\?ms=(\d+)$/.exec(request.url ?? '')?.[1] ?? 0);
  if (ms === 0) {
    if (isSlow) setTimeout(() => response.end(body), DELAY_MS);
    else response.end(body);
    return;
  }
  const chunks = Math.ceil(ms / CHUNK_MS);
  response.setHeader('Content-Length', chunks * CHUNK.length);
  let sent = 0;
  const timer = setInterval(() => {
    response.write(CHUNK);
    sent += 1;
    if (sent < chunks) return;
    clearInterval(timer);
    response.end();
  }, CHUNK_MS);
  response.on('close', () => clearInterval(timer));
});
server.keepAliveTimeout = 60_000;
server.listen({ port: Number(port), backlog: 1024 });

if (udpPort !== undefined) {
  const socket = createSocket('udp4');
  socket.on('error', () => undefined);
  socket.on('message', (datagram, { address, port }) => socket.send(datagram, port, address));
  socket.bind(Number(udpPort));
}

process.on('SIGUSR2', () => {
  isSlow = !isSlow;
});

process.on('SIGHUP', () => {
  isResetting = !isResetting;
});

process.on('SIGTERM', () => {
  isEnding = true;
  // `http.Server.close` would also close connections that are idle at this moment.
  Server.prototype.close.call(server, () => process.exit(0));
  setTimeout(() => server.closeIdleConnections(), GRACE_MS).unref();
});
