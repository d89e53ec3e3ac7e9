/**
 * Chooses a proxy from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` as Go does, so that one file serves Shoal, Docker and
 * restic. Node's own rules differ: it prefers lower case, ignores a proxy without a scheme, proxies loopback, and knows
 * neither subnets nor the subdomains of a bare domain in `NO_PROXY`.
 */
import ipaddr from 'ipaddr.js';
import { attempt } from './attempt.ts';
import { AgentError } from './error.ts';
import type { HostPort } from './host-port.ts';

type Variables = Readonly<Record<string, string | undefined>>;

interface ProxySetting {
  readonly variable: string;
  readonly value: string;
}

export interface HttpProxy {
  readonly variable: string;
  /** Normalized, because Go silently connects directly if its stricter parser rejects a URL. It may have a login. */
  readonly url: string;
  /** `USER:PASSWORD`, decoded. */
  readonly login?: string;
}

/** Names the variable but no part of its value, where a password with a typo may have become the host name. */
export class ProxyError extends AgentError<{ readonly code: 'PROXY_FAILED' }> {
  constructor({ variable }: Pick<HttpProxy, 'variable'>, what: string) {
    super({ code: 'PROXY_FAILED' }, `the proxy in ${variable} ${what}`);
  }
}

/** Returns the host without the brackets of an IPv6 address, or the final dot of a name. */
const hostOf = ({ hostname }: URL) => hostname.replace(/^\[|[\].]$/g, '');
const portOf = ({ port, protocol }: URL) => Number(port || (protocol === 'https:' ? 443 : 80));
export const addressOf = (url: URL): HostPort => ({
  address: url.hostname.replace(/^\[|\]$/g, ''),
  port: portOf(url),
});

const isInDomain = (host: string, domain: string) => `.${host}`.endsWith(`.${domain}`);

function isInSubnet(address: string, subnet: string): boolean {
  if (!ipaddr.isValid(address) || !ipaddr.isValidCIDR(subnet)) return false;
  const [ip, range] = [ipaddr.process(address), ipaddr.parseCIDR(subnet)];
  return ip.kind() === range[0].kind() && ip.match(range);
}

const isLoopback = (host: string) =>
  host === 'localhost' || (ipaddr.isValid(host) && ipaddr.process(host).range() === 'loopback');

function readVariable(env: Variables, name: string): ProxySetting | undefined {
  return [name, name.toLowerCase()]
    .map((variable) => ({ variable, value: env[variable]?.trim() ?? '' }))
    .find(({ value }) => value !== '');
}

function matchesEntry(url: URL, entry: string): boolean {
  const host = hostOf(url);
  if (entry === '*') return true;
  if (entry.includes('/')) return isInSubnet(host, entry);
  // An IPv6 address with a port is in brackets.
  const at = ipaddr.IPv6.isValid(entry) ? -1 : entry.search(/:\d{1,5}$/);
  if (at >= 0 && Number(entry.slice(at + 1)) !== portOf(url)) return false;
  const name = (at < 0 ? entry : entry.slice(0, at)).replace(/^\*?\.|^\[|[\].]$/g, '');
  if (!ipaddr.isValid(host)) return isInDomain(host, name);
  return (
    ipaddr.isValid(name) && ipaddr.process(name).toString() === ipaddr.process(host).toString()
  );
}

/**
 * Returns `undefined` for a direct connection. A SOCKS proxy is meant for other programs.
 *
 * @throws {ProxyError} If the variable that applies is invalid.
 */
export function findProxy(url: URL, env: Variables): HttpProxy | undefined {
  if (isLoopback(hostOf(url))) return undefined;
  const setting = readVariable(env, url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY');
  if (setting === undefined || /^socks\w{0,2}:\/\//i.test(setting.value)) return undefined;
  const entries =
    readVariable(env, 'NO_PROXY')
      ?.value.toLowerCase()
      .match(/[^\s,]+/g) ?? [];
  return entries.some((entry) => matchesEntry(url, entry)) ? undefined : parseProxy(setting);
}

function parseProxy({ variable, value }: ProxySetting): HttpProxy {
  const url = attempt(() => new URL(value.includes('://') ? value : `http://${value}`));
  const login = url && attempt(() => decodeURIComponent(`${url.username}:${url.password}`));
  // A `/`, `?` or `#` in a password ends the host, and leaves the `@` behind it.
  const isCut = url && `${url.pathname}${url.search}${url.hash}`.includes('@');
  if (!url || !login || isCut || !['http:', 'https:'].includes(url.protocol))
    throw new ProxyError(
      { variable },
      'is not a valid http:// or https:// URL: percent-encode special characters in a password',
    );
  const address = `${url.hostname}:${portOf(url)}`;
  if (login === ':') return { variable, url: `${url.protocol}//${address}` };
  const encoded = encodeURIComponent(login).replace('%3A', ':');
  return { variable, url: `${url.protocol}//${encoded}@${address}`, login };
}

/** Describes an error status of the proxy itself. Its reason phrase and body could quote the request, and are not used. */
export function describeProxyStatus(proxy: HttpProxy, status: number): ProxyError {
  // tinyproxy responds to a wrong password with 401.
  if (status === 407 || status === 401) {
    const what = proxy.login
      ? 'rejected the user name or password'
      : 'needs a user name and password';
    return new ProxyError(proxy, `${what} (status ${status})`);
  }
  const what = status >= 500 ? 'could not reach' : 'refused to connect to';
  return new ProxyError(proxy, `${what} the server (status ${status})`);
}
