/** Reads `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`. Upper case takes precedence, as in Docker and restic. */
import ipaddr from 'ipaddr.js';
import { attempt } from './attempt.ts';
import { AgentError } from './error.ts';

type Variables = Readonly<Record<string, string | undefined>>;

export interface ProxySetting {
  readonly variable: string;
  readonly value: string;
}

export interface HttpProxy {
  readonly variable: string;
  readonly isSecure: boolean;
  readonly host: string;
  readonly port: number;
  /** `Proxy-Authorization`, if the URL has credentials. */
  readonly headers: Readonly<Record<string, string>>;
}

/** Names the variable but no part of its value, where a password with a typo may have become the host name. */
export class ProxyError extends AgentError<{ readonly code: 'PROXY_FAILED' }> {
  constructor({ variable }: Pick<HttpProxy, 'variable'>, what: string) {
    super({ code: 'PROXY_FAILED' }, `the proxy in ${variable} ${what}`);
  }
}

const LOCAL_RANGES = new Set([
  'unspecified',
  'loopback',
  'private',
  'uniqueLocal',
  'linkLocal',
  'carrierGradeNat',
]);
const LOCAL_DOMAIN = /\.(?:localhost|local|lan|internal|home\.arpa)$/;

/** Returns the host without the brackets of an IPv6 address, or the final dot of a name. */
export const hostOf = ({ hostname }: URL) => hostname.replace(/^\[|[\].]$/g, '');
export const defaultPortOf = ({ protocol }: URL) => (protocol === 'https:' ? 443 : 80);
export const portOf = (url: URL) => Number(url.port || defaultPortOf(url));

const isInDomain = (host: string, domain: string) => `.${host}`.endsWith(`.${domain}`);

function isInSubnet(address: string, subnet: string): boolean {
  if (!ipaddr.isValid(address) || !ipaddr.isValidCIDR(subnet)) return false;
  const [ip, range] = [ipaddr.process(address), ipaddr.parseCIDR(subnet)];
  return ip.kind() === range[0].kind() && ip.match(range);
}

/** @param subnets Those of the host's interfaces. A LAN may have public addresses, as is usual with IPv6. */
export const isLocalAddress = (address: string, subnets: readonly string[]) =>
  LOCAL_RANGES.has(ipaddr.process(address).range()) ||
  subnets.some((subnet) => isInSubnet(address, subnet));

export const isLocalName = (name: string) => !name.includes('.') || LOCAL_DOMAIN.test(name);

function readVariable(env: Variables, name: string): ProxySetting | undefined {
  return [name, name.toLowerCase()]
    .map((variable) => ({ variable, value: env[variable]?.trim() ?? '' }))
    .find(({ value }) => value !== '');
}

export const isProxyForced = (env: Variables) =>
  !/^(?:0|false|no|off|)$/i.test(env['SHOAL_FORCE_PROXY'] ?? '');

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

/** Returns the variable that applies to the URL, unless `NO_PROXY` lists it. A SOCKS proxy is meant for other programs. */
export function findProxySetting(url: URL, env: Variables): ProxySetting | undefined {
  const setting = readVariable(env, url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY');
  if (setting === undefined || /^socks\w{0,2}:\/\//i.test(setting.value)) return undefined;
  const entries =
    readVariable(env, 'NO_PROXY')
      ?.value.toLowerCase()
      .match(/[^\s,]+/g) ?? [];
  return entries.some((entry) => matchesEntry(url, entry)) ? undefined : setting;
}

/** @throws {ProxyError} */
export function parseProxy({ variable, value }: ProxySetting): HttpProxy {
  const url = attempt(() => new URL(value.includes('://') ? value : `http://${value}`));
  const login = url && attempt(() => decodeURIComponent(`${url.username}:${url.password}`));
  // A `/`, `?` or `#` in a password ends the host, and leaves the `@` behind it.
  const isCut = url && `${url.pathname}${url.search}${url.hash}`.includes('@');
  if (!url || !login || isCut || !['http:', 'https:'].includes(url.protocol))
    throw new ProxyError(
      { variable },
      'is not a valid http:// or https:// URL: percent-encode special characters in a password',
    );
  const authorization = `Basic ${Buffer.from(login).toString('base64')}`;
  return {
    variable,
    isSecure: url.protocol === 'https:',
    host: hostOf(url),
    port: portOf(url),
    headers: login === ':' ? {} : { 'proxy-authorization': authorization },
  };
}
