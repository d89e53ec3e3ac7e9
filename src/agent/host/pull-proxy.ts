import { once } from 'node:events';
import { createServer } from 'node:http';
import type { Socket } from 'node:net';
import { type Duplex, pipeline } from 'node:stream';
import { errorCode } from '../../base/error.ts';
import { ScopedAbortController, withTimeLimit } from '../../base/io/abort-with.ts';
import { AcceptGuard } from '../../base/io/accept-guard.ts';
import { dialOutbound } from '../../base/io/dial-outbound.ts';
import { portHolder } from '../../base/io/port-holder.ts';
import type { Throttle } from '../../base/io/throttle.ts';
import { findProxy } from '../../base/proxy-variables.ts';
import { invalidConfig } from './config.ts';

const CONNECTIONS_MAX = 64;
const IDLE_MS_MAX = 300_000;
/** A client is both ends of its pipeline, which adds a fixed number of listeners for each: more than Node's default of 10. */
const CLIENT_LISTENERS_MAX = 20;

/**
 * An HTTPS proxy (CONNECT, RFC 9110 §9.3.6) on loopback. Container engines pull images themselves and cannot limit the
 * rate, but they can use a proxy. It connects through the agent's own proxy, if there is one.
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
    void forward(client, url, port, throttle);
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

async function forward(
  client: Duplex,
  authority: string,
  ownPort: number,
  throttle: Throttle,
): Promise<void> {
  const refuse = (status: string) => void client.resume().end(`HTTP/1.1 ${status}\r\n\r\n`);
  const [, host, port] = /^\[?([\w.:-]+)\]?:(\d{1,5})$/.exec(authority) ?? [];
  if (host === undefined || Number(port) > 65_535) return refuse('400 Bad Request');
  const dial = async () => {
    using dialing = new ScopedAbortController();
    client.once('close', () => dialing.abort());
    const proxy = findProxy(new URL(`https://${authority}`), process.env);
    // The whole host may be set up to use this proxy.
    const isOwn = ['127.0.0.1', 'localhost'].some(
      (own) => proxy?.url === `http://${own}:${ownPort}`,
    );
    const remote = { address: host, port: Number(port) };
    return await withTimeLimit(IDLE_MS_MAX, [dialing.signal], (signal) =>
      dialOutbound(remote, isOwn ? undefined : proxy, signal),
    );
  };
  const upstream = await dial().catch(() => undefined);
  if (upstream === undefined) return refuse('502 Bad Gateway');
  upstream.allowHalfOpen = true;
  upstream.setTimeout(IDLE_MS_MAX, () => upstream.destroy(new Error('timed out')));
  client.once('close', () => upstream.destroy());
  client.write('HTTP/1.1 200 OK\r\n\r\n');
  client.setMaxListeners(CLIENT_LISTENERS_MAX);
  pipeline(client, throttle.wrap(upstream), client, () => client.destroy());
}
