/** Leads a request to the internet through the HTTP proxy of the environment. Requests between nodes never come here. */
import dns from 'node:dns';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import type { RequestOptions } from 'node:https';
import { connect, isIP, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { connect as connectTls } from 'node:tls';
import { attempt } from '../attempt.ts';
import { errorCode } from '../error.ts';
import {
  defaultPortOf,
  findProxySetting,
  type HttpProxy,
  hostOf,
  isLocalAddress,
  isLocalName,
  isProxyForced,
  ProxyError,
  parseProxy,
  portOf,
} from '../proxy-variables.ts';
import { withTimeLimit } from './abort-with.ts';

/** Behind a proxy, DNS queries for public names may be dropped. This leaves the resolver time to try its second server. */
const LOOKUP_MS_MAX = 6000;
const CONNECT_MS_MAX = 20_000;
/** Allows for two lost SYNs. */
const PROBE_MS_MAX = 5000;
const PROBES_PER_FAMILY = 4;
const UNREACHABLE_MS = 30_000;

const FAILURES: Readonly<Record<string, string>> = {
  ABORT_ERR: `did not respond within ${CONNECT_MS_MAX / 1000} s`,
  ECONNREFUSED: 'refused the connection',
  ECONNRESET: 'closed the connection',
  ENOTFOUND: 'has a host name that does not resolve',
};

/** The lookups in progress. Each occupies a thread and cannot be cancelled, so requests share them. */
const lookups = new Map<string, Promise<string[]>>();

function resolveBriefly(name: string): Promise<string[]> {
  const pending =
    lookups.get(name) ??
    new Promise<string[]>((resolve) => {
      const timer = setTimeout(() => resolve([]), LOOKUP_MS_MAX);
      dns.lookup(name, { all: true }, (error, found) => {
        clearTimeout(timer);
        lookups.delete(name);
        resolve(error ? [] : found.map(({ address }) => address));
      });
    });
  lookups.set(name, pending);
  return pending;
}

function isLocal(addresses: readonly string[]): boolean {
  const interfaces = Object.values(attempt(networkInterfaces) ?? {}).flat();
  const subnets = interfaces.flatMap((one) => one?.cidr ?? []);
  return addresses.some((address) => isLocalAddress(address, subnets));
}

/** Returns whether any of the addresses accepts a TCP connection. */
export async function isReachable(addresses: readonly string[], port: number): Promise<boolean> {
  const sockets = [4, 6]
    .flatMap((family) =>
      addresses.filter((one) => isIP(one) === family).slice(0, PROBES_PER_FAMILY),
    )
    .map((host) => connect({ host, port }).on('error', () => {}));
  try {
    await withTimeLimit(PROBE_MS_MAX, [], (signal) =>
      Promise.any(sockets.map((socket) => once(socket, 'connect', { signal }))),
    );
    return true;
  } catch {
    return false;
  } finally {
    for (const socket of sockets) socket.destroy();
  }
}

/** The servers that a recent probe did not reach. Behind a firewall that drops packets, each probe takes its full time. */
const unreachable = new Set<string>();

/**
 * Returns `undefined` for a direct connection. Loopback and the LAN need no entry in `NO_PROXY`: a proxy can seldom reach
 * them, and the variables are often set for a whole host.
 *
 * Release 0.7 ignored the variables, and a proxy may refuse or intercept what worked without it. A server that accepts a
 * direct connection therefore gets one, unless `SHOAL_FORCE_PROXY` is set.
 *
 * @throws {ProxyError}
 */
export async function findProxy(
  url: URL,
  env = process.env,
  probe = isReachable,
): Promise<HttpProxy | undefined> {
  const setting = findProxySetting(url, env);
  const host = hostOf(url);
  if (setting === undefined || (!isIP(host) && isLocalName(host))) return undefined;
  const addresses = isIP(host) ? [host] : await resolveBriefly(host);
  if (isLocal(addresses)) return undefined;
  const { origin } = url;
  if (!isProxyForced(env) && addresses.length > 0 && !unreachable.has(origin)) {
    if (await probe(addresses, portOf(url))) return undefined;
    unreachable.add(origin);
    setTimeout(() => unreachable.delete(origin), UNREACHABLE_MS).unref();
  }
  return parseProxy(setting);
}

/** Describes an error status of the proxy itself. Its reason phrase and body could quote the request, and are not used. */
export function describeProxyStatus(proxy: HttpProxy, status: number): ProxyError {
  // tinyproxy responds to a wrong password with 401.
  if (status === 407 || status === 401) {
    const hasLogin = 'proxy-authorization' in proxy.headers;
    const what = hasLogin ? 'rejected the user name or password' : 'needs a user name and password';
    return new ProxyError(proxy, `${what} (status ${status})`);
  }
  const what = status >= 500 ? 'could not reach' : 'refused to connect to';
  return new ProxyError(proxy, `${what} the server (status ${status})`);
}

/** RFC 6066 §3 allows no address as a server name. */
const identify = (host: string) => ({ host, ...(!isIP(host) && { servername: host }) });

/** RFC 9110 §9.3.6. */
async function openTunnel(socket: Socket, url: URL, proxy: HttpProxy, signal: AbortSignal) {
  const path = `${url.hostname}:${portOf(url)}`;
  const headers = { host: path, ...proxy.headers };
  const tunnel = request({ method: 'CONNECT', path, headers, createConnection: () => socket });
  // After an abort, destroying the socket fails the request once more.
  tunnel.on('error', () => {}).end();
  const [response] = (await once(tunnel, 'connect', { signal })) as [IncomingMessage];
  const { statusCode = 0 } = response;
  if (statusCode < 200 || statusCode >= 300) throw describeProxyStatus(proxy, statusCode);
}

async function connectToProxy(url: URL, proxy: HttpProxy, stop: AbortSignal): Promise<Socket> {
  const { host, port, isSecure } = proxy;
  const socket = isSecure ? connectTls({ ...identify(host), port }) : connect({ host, port });
  try {
    await withTimeLimit(CONNECT_MS_MAX, [stop], async (signal) => {
      await once(socket, isSecure ? 'secureConnect' : 'connect', { signal });
      if (url.protocol === 'https:') await openTunnel(socket, url, proxy, signal);
    });
    return socket;
  } catch (error) {
    socket.destroy();
    if (error instanceof ProxyError || stop.aborted) throw error;
    // Node's messages contain the host.
    const code = errorCode(error) || 'invalid response';
    throw new ProxyError(proxy, FAILURES[code] ?? `cannot be used (${code})`);
  }
}

/**
 * Connects to the proxy, if there is one, and returns the options with which the caller must immediately send one request
 * to `url`. HTTPS passes through a tunnel, and is verified as without a proxy. Plain HTTP is forwarded instead, because
 * proxies commonly allow tunnels only to port 443.
 *
 * @throws {ProxyError}
 */
export async function routeRequest(
  url: URL,
  options: RequestOptions & { readonly signal: AbortSignal },
  proxy: HttpProxy | undefined,
): Promise<RequestOptions> {
  if (proxy === undefined) return { ...options, agent: false };
  const socket = await connectToProxy(url, proxy, options.signal);
  const routed = { ...options, agent: undefined, defaultPort: defaultPortOf(url) };
  if (url.protocol === 'https:') {
    const tls = { socket, ca: options.ca, ...identify(hostOf(url)) };
    return { ...routed, createConnection: () => connectTls(tls) };
  }
  return {
    ...routed,
    path: `${url.origin}${url.pathname}${url.search}`,
    headers: { ...options.headers, ...proxy.headers },
    createConnection: () => socket,
  };
}
