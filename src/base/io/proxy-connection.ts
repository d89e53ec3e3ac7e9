import type { Agent } from 'node:http';
import { addAbortSignal, type Duplex } from 'node:stream';
import { errorCode } from '../error.ts';
import { describeProxyStatus, type HttpProxy, ProxyError } from '../proxy-variables.ts';

const NO_TLS = 'does not use TLS: write its URL with http://';
const FAILURES: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'refused the connection',
  ECONNRESET: 'closed the connection',
  ENOTFOUND: 'has a host name that does not resolve',
  EPROTO: NO_TLS,
  ERR_SSL_WRONG_VERSION_NUMBER: NO_TLS,
  ERR_PROXY_TUNNEL: 'opened no tunnel: check that it is an HTTP proxy',
};

/**
 * One connection through a proxy. Node tunnels HTTPS with CONNECT, and forwards plain HTTP. But it gives a request its
 * socket only once the tunnel is open, so until then it can neither be cancelled nor say whose error it has.
 */
export class ProxyConnection {
  readonly agent: Agent;
  readonly #proxy: HttpProxy;
  #socket: Duplex | undefined;
  #isConnected = false;

  /** @param ProtocolAgent That of the request's protocol. */
  constructor(proxy: HttpProxy, ProtocolAgent: typeof Agent, signal: AbortSignal | undefined) {
    this.#proxy = proxy;
    this.agent = new ProtocolAgent({ proxyEnv: { HTTP_PROXY: proxy.url, HTTPS_PROXY: proxy.url } });
    const create = this.agent.createConnection.bind(this.agent);
    this.agent.createConnection = (...args) => {
      const socket = create(...args) as Duplex;
      this.#socket = signal ? addAbortSignal(signal, socket) : socket;
      return socket.once(proxy.url.startsWith('https:') ? 'secureConnect' : 'connect', () => {
        this.#isConnected = true;
      });
    };
  }

  /** Returns a `ProxyError` if the failure is the proxy's. Node's own messages contain the proxy's host and its words. */
  explain(error: Error, isTimeout: boolean): Error {
    const code = errorCode(error) || 'invalid response';
    if (code === 'ABORT_ERR' || (this.#isConnected && code !== 'ERR_PROXY_TUNNEL')) return error;
    const { statusCode } = error as { readonly statusCode?: number };
    if (statusCode) return describeProxyStatus(this.#proxy, statusCode);
    const what = isTimeout ? 'did not respond' : (FAILURES[code] ?? `cannot be used (${code})`);
    return new ProxyError(this.#proxy, what);
  }

  destroy(): void {
    this.#socket?.destroy();
  }
}
