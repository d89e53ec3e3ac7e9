import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect, type Socket } from 'node:net';
import { type Duplex, pipeline } from 'node:stream';
import { errorCode } from '../../base/error.ts';
import { AcceptGuard } from '../../base/io/accept-guard.ts';
import { portHolder } from '../../base/io/port-holder.ts';
import type { Throttle } from '../../base/io/throttle.ts';
import { invalidConfig } from './config.ts';

const CONNECTIONS_MAX = 64;
const IDLE_MS_MAX = 300_000;
/** A client is both ends of its pipeline, which adds a fixed number of listeners for each: more than Node's default of 10. */
const CLIENT_LISTENERS_MAX = 20;

/**
 * An HTTPS proxy (CONNECT, RFC 9110 §9.3.6) on loopback. Container engines pull images themselves and cannot limit the
 * rate, but they can use a proxy.
 *
 * @returns A function that closes it.
 * @throws ConfigError
 */
export async function openPullProxy(port: number, throttle: Throttle): Promise<() => void> {
  const clients = new Set<Socket>();
  const server = createServer((_request, response) =>
    response.writeHead(405, { Allow: 'CONNECT' }).end('this proxy supports only HTTPS\n'),
  );
  const guard = new AcceptGuard({ total: CONNECTIONS_MAX });
  server.on('connection', (client) => guard.admit(client));
  server.on('connect', ({ url = '', socket: client }, _client, head) => {
    guard.release(client);
    if (clients.size >= CONNECTIONS_MAX) return void client.destroy();
    clients.add(client.once('close', () => clients.delete(client)));
    client.on('error', () => undefined).unshift(head);
    void forward(client, url, throttle);
  });
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening');
  } catch (error) {
    if (errorCode(error) !== 'EADDRINUSE') throw error;
    throw invalidConfig(
      'pull-proxy-port',
      `pull-proxy-port ${port} is in use by ${portHolder('tcp', port)}: choose another`,
    );
  }
  return () => {
    server.close();
    guard.close();
    for (const client of clients) client.destroy();
  };
}

async function forward(client: Duplex, authority: string, throttle: Throttle): Promise<void> {
  const refuse = (status: string) => void client.resume().end(`HTTP/1.1 ${status}\r\n\r\n`);
  const [, host, port] = /^\[?([\w.:-]+)\]?:(\d{1,5})$/.exec(authority) ?? [];
  if (host === undefined || Number(port) > 65_535) return refuse('400 Bad Request');
  const upstream = connect({ host, port: Number(port), timeout: IDLE_MS_MAX, allowHalfOpen: true });
  upstream.on('timeout', () => upstream.destroy(new Error('timed out')));
  client.once('close', () => upstream.destroy());
  try {
    await once(upstream, 'connect');
  } catch {
    return refuse('502 Bad Gateway');
  }
  client.write('HTTP/1.1 200 OK\r\n\r\n');
  client.setMaxListeners(CLIENT_LISTENERS_MAX);
  pipeline(client, throttle.wrap(upstream), client, () => client.destroy());
}
