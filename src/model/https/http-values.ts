/** This file has the syntax of the labels `shoal.http.*`. */

import { attempt } from '../../base/attempt.ts';
import { anyCase, oneOfSyntax, positive, type Syntax } from '../label-values.ts';

const SERVICE_HOSTS_MAX = 256;
/** RFC 1035 §2.3.4 sets this limit. */
const HOST_CHARS_MAX = 253;
const DNS_LABEL = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;
const PATH_CHARS_MAX = 256;
const CERTIFICATE_SECRETS_MAX = 4;

const splitList = (text: string) => text.split(/[\s,]+/).filter((item) => item !== '');

/** Returns the name as clients send it: in lower case, in ASCII (UTS #46) and without a trailing dot. */
export function canonicalHost(text: string): string | undefined {
  const wildcard = text.startsWith('*.') ? '*.' : '';
  const name = toAscii(text.slice(wildcard.length))?.replace(/\.$/, '');
  if (name === undefined || wildcard.length + name.length > HOST_CHARS_MAX) return undefined;
  const labels = name.split('.');
  const isAddress = /^\d+$/.test(labels.at(-1) ?? '');
  return !isAddress && labels.every((label) => DNS_LABEL.test(label)) ? wildcard + name : undefined;
}

function toAscii(name: string): string | undefined {
  if (name.length > 4 * HOST_CHARS_MAX || /[^\w.\u00a0-\uffff-]/.test(name)) return undefined;
  if (/^[\w.-]*$/.test(name)) return name.toLowerCase();
  return attempt(() => new URL(`http://${name}`).hostname);
}

function findHostFault(item: string): string | undefined {
  if (canonicalHost(item) !== undefined) return undefined;
  if (/^https?:/i.test(item)) return 'write the name without http:// or https://';
  if (/^[\d.]+$|^\[?[\da-f]*:[\da-f]*:/i.test(item)) return 'write a name, not an IP address';
  if (item.includes('/')) return 'the path belongs in the label shoal.http.path';
  if (item.includes(':')) return "the task's port belongs in the label shoal.http.port";
  return /^[\w.*-]{1,253}$/.test(item)
    ? `'${item}' is no host name: write letters, digits and inner hyphens, at most 63 between two dots, as in shop.example.org`
    : undefined;
}

/** The parsed names are canonical and distinct. */
export const HOST_NAMES: Syntax<readonly string[]> = {
  wanted: `1 to ${SERVICE_HOSTS_MAX} host names, such as shop.example.org,www.example.org`,
  parse(text) {
    const items = splitList(text);
    if (items.length === 0 || items.length > SERVICE_HOSTS_MAX) return undefined;
    const hosts = items.map(canonicalHost);
    return hosts.every((host) => host !== undefined) ? [...new Set(hosts)] : undefined;
  },
  explain: (text) => splitList(text).slice(0, SERVICE_HOSTS_MAX).map(findHostFault).find(Boolean),
};

export const TASK_PORT = positive(65_535, 'a port number');
/** `h2c` is HTTP/2 without TLS and without an upgrade (RFC 9113 §3.3), as gRPC servers speak it. */
export const TASK_PROTOCOL = anyCase(oneOfSyntax('http', 'h2c'));
export type TaskProtocol = 'http' | 'h2c';

/** Parses `NAME=VALUE,…`. The keys are canonical host names, and each may occur once. */
function parseByHost<Value>(
  text: string,
  parseValue: (text: string | undefined) => Value | undefined,
): ReadonlyMap<string, Value> | undefined {
  const items = splitList(text);
  if (items.length === 0 || items.length > SERVICE_HOSTS_MAX) return undefined;
  const byHost = new Map<string, Value>();
  for (const item of items) {
    const [name = '', written, ...rest] = item.split('=');
    const [host, value] = [canonicalHost(name), parseValue(written)];
    if (host === undefined || value === undefined || rest.length > 0 || byHost.has(host))
      return undefined;
    byHost.set(host, value);
  }
  return byHost;
}

export const PORTS_BY_HOST: Syntax<
  ReadonlyMap<string, { readonly port: number; readonly protocol: TaskProtocol | undefined }>
> = {
  wanted:
    'NAME=PORT or NAME=PORT/PROTOCOL once for each name, such as admin.example.org=9000,rpc.example.org=50051/h2c',
  parse: (text) =>
    parseByHost(text, (value = '') => {
      const [number = '', word, ...rest] = value.split('/');
      const [port, protocol] = [TASK_PORT.parse(number), TASK_PROTOCOL.parse(word ?? '')];
      const isValid = rest.length === 0 && (word === undefined || protocol !== undefined);
      return isValid && port !== undefined ? { port, protocol } : undefined;
    }),
};

/** Maps each name to its target, which is empty for the service's first name. */
export const REDIRECTS: Syntax<ReadonlyMap<string, string>> = {
  wanted: 'NAME or NAME=TARGET once for each name, such as www.example.org',
  parse: (text) => parseByHost(text, (to) => (to === undefined ? '' : canonicalHost(to))),
};

export const SECRET_NAME: Syntax<string> = {
  wanted: 'the name of a secret with an htpasswd file',
  parse: (text) => (/^[a-z\d][\w.-]{0,63}$/i.test(text) ? text : undefined),
};

/** The parsed path is in lower case, because Caddy ignores case. Only `/` ends with a slash. */
export const PATH_PREFIX: Syntax<string> = {
  wanted: 'a path such as /api, with letters, digits and -._~@:+= between its slashes',
  parse(text) {
    if (text.length > PATH_CHARS_MAX || !text.startsWith('/')) return undefined;
    const segments = text.split('/').filter((segment) => segment !== '');
    const isValid = (segment: string) => /^[\w.~@:+=-]+$/.test(segment) && !/^\.\.?$/.test(segment);
    return segments.every(isValid) ? `/${segments.join('/').toLowerCase()}` : undefined;
  },
};

/** `auto`: the leader orders it. A list names the secrets that hold the user's own certificate and its key. */
export type CertificateSource = 'auto' | 'none' | readonly string[];

export const CERTIFICATE_SOURCE: Syntax<CertificateSource> = {
  wanted: `auto, none, or the names of up to ${CERTIFICATE_SECRETS_MAX} secrets with a certificate and its key`,
  parse(text) {
    const word = text.toLowerCase();
    if (word === 'auto' || word === 'none') return word;
    const names = splitList(text);
    const isValid = names.every((name) => SECRET_NAME.parse(name) !== undefined);
    return isValid && names.length > 0 && names.length <= CERTIFICATE_SECRETS_MAX
      ? [...new Set(names)]
      : undefined;
  },
};

export const PROXY_IMAGE: Syntax<string> = {
  wanted: 'an image with Caddy, such as caddy:2.11, or host, or none',
  parse: (text) => (/^[a-z\d][\w.:/@-]{0,511}$/i.test(text) ? text : undefined),
};
