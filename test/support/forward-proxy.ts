import dns from 'node:dns';
import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type Server } from 'node:http';
import { type AddressInfo, connect, isIP, type Socket } from 'node:net';
import type { Test } from 'tap';

const VARIABLES = ['HTTPS_PROXY', 'HTTP_PROXY', 'NO_PROXY'].flatMap((one) => [
  one,
  one.toLowerCase(),
]);

/** Gives the test's process only these proxy variables until the test ends. */
export function setProxyVariables(t: Test, values: Readonly<Record<string, string>>): void {
  const { env } = process;
  const others = Object.entries(env).filter(([name]) => !VARIABLES.includes(name));
  process.env = { ...Object.fromEntries(others), ...values };
  t.teardown(() => {
    process.env = env;
  });
}

/** Resolves only these names, without asking a DNS server. */
export function stubLookups(t: Test, addresses: Readonly<Record<string, string>> = {}): void {
  type Done = (error: Error | null, found?: unknown, family?: number) => void;
  const { lookup } = dns;
  t.capture(dns, 'lookup', (name: string, options: dns.LookupOptions, done: Done) => {
    if (isIP(name)) return lookup(name, options, done);
    const address = addresses[name];
    process.nextTick(() => {
      if (address === undefined) done(Object.assign(new Error(name), { code: 'ENOTFOUND' }));
      else done(null, options.all ? [{ address, family: 4 }] : address, 4);
    });
  });
}

export async function listenOnLoopback(t: Test, server: Server): Promise<number> {
  const sockets = new Set<Socket>();
  server.on('connection', (socket) => sockets.add(socket));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return (server.address() as AddressInfo).port;
}

/** Starts an HTTP proxy that leads every request to one port of loopback, and needs the login `ann:p@ss`. */
export async function startForwardProxy(t: Test, targetPort: number) {
  const server = createServer();
  const address = `127.0.0.1:${await listenOnLoopback(t, server)}`;
  const proxy = {
    server,
    address,
    url: `http://ann:p%40ss@${address}`,
    /** The method and target of each request. */
    requests: [] as string[],
    /** The status with which it refuses a request that has the login. */
    refusal: undefined as number | undefined,
  };
  const admit = ({ method, url, headers }: IncomingMessage) => {
    proxy.requests.push(`${method} ${url}`);
    return headers['proxy-authorization'] === `Basic ${btoa('ann:p@ss')}` ? proxy.refusal : 407;
  };
  server.on('request', (incoming, response) => {
    const refusal = admit(incoming);
    if (refusal) return void response.writeHead(refusal).end();
    const { 'proxy-authorization': _, ...headers } = incoming.headers;
    const { pathname, search } = new URL(incoming.url ?? '');
    const options = { method: incoming.method, path: pathname + search, headers, agent: false };
    const forwarded = request({ host: '127.0.0.1', port: targetPort, ...options }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)),
    );
    incoming.pipe(forwarded.on('error', () => response.destroy()));
  });
  server.on('connect', (incoming, client) => {
    client.on('error', () => {});
    const refusal = admit(incoming);
    if (refusal) return void client.end(`HTTP/1.1 ${refusal} ann:p@ss\r\n\r\n`);
    const target = connect(targetPort, '127.0.0.1').on('error', () => client.destroy());
    client.on('close', () => target.destroy()).write('HTTP/1.1 200 OK\r\n\r\n');
    client.pipe(target).pipe(client);
  });
  return proxy;
}
