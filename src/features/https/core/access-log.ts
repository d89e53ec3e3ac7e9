/** This file makes Caddy send one datagram for each request, and reads it (ADR 65). */
import { parseJson } from '../../../base/json.ts';
import type { HttpRoute } from '../../../model/https/http-routes.ts';
import type { ServedSite } from './served-sites.ts';

/**
 * The address is the broadcast address of the task's loopback link. UDP never blocks Caddy, and a broadcast without a
 * receiver causes no ICMP error, after which Caddy would print the entry to its own log.
 */
export const ACCESS_LOG = { address: '127.255.255.255', port: 2020 } as const;

const LOGGER = 'http.log.access';
const DELETED = ['request>headers', 'request>transfer_encoding', 'resp_headers', 'user_id'];
/** An entry must fit a datagram. A host name and a route's path are shorter than the 260 characters that are kept. */
const CUT = { host: '(?s)^(.{260}).*', uri: '(?s)^([^?]{260}).*|\\?.*' };

/** The value of `logging` in Caddy's configuration. An entry has no header, query or user name. */
export const ACCESS_LOGGING = {
  logs: {
    default: { exclude: [LOGGER] },
    access: {
      include: [LOGGER],
      writer: { output: 'net', address: `udp/${ACCESS_LOG.address}:${ACCESS_LOG.port}` },
      encoder: {
        format: 'filter',
        wrap: { format: 'json', level_key: '', name_key: '', message_key: '' },
        fields: {
          ...Object.fromEntries(DELETED.map((name) => [name, { filter: 'delete' }])),
          'request>tls': { filter: 'replace', value: 'on' },
          'request>host': { filter: 'regexp', regexp: CUT.host, value: '$1' },
          'request>uri': { filter: 'regexp', regexp: CUT.uri, value: '$1' },
        },
      },
    },
  },
};

/** Caddy 2.6.2 logs a WebSocket with the status 0, like a request without an answer. Caddy 2.8 renamed the variable. */
export const SKIP_OLD_UPGRADES = {
  match: [{ header: { Upgrade: ['*'] } }],
  handle: [{ handler: 'vars', skip_log: true }],
};

/** The proxy's own refusals. The log has no field for who has answered, so the size of the body tells them. */
export const REFUSALS = {
  denied: [
    403,
    'Access is denied by the label shoal.allow-from. An operator can add your address to it, or remove it.',
  ],
  network: [503, 'The proxy does not reach this service yet.'],
  certificate: [503, 'The proxy has no certificate for this name.'],
  passwords: [503, 'The proxy has no usable passwords for this name.'],
} as const;
/** A slower 503 of the same size is a task's. */
const OWN_503_SECONDS_MAX = 0.001;

type Fields = Record<string, unknown>;
export type LoggedRequest = NonNullable<ReturnType<typeof parseAccessEntry>>;

/** Returns `undefined` for anything but an entry of the access log. */
export function parseAccessEntry(text: string) {
  const { ts, duration, status, size, request } = (parseJson(text) ?? {}) as Fields;
  const { client_ip, remote_ip, method, host, uri, tls } = (request ?? {}) as Fields;
  const client = client_ip ?? remote_ip;
  if (!isAmount(ts) || !isAmount(duration) || !isAmount(status)) return undefined;
  if (!isShort(client) || !isShort(method) || !isShort(host) || !isShort(uri)) return undefined;
  const isRefusal =
    Object.values(REFUSALS).some(([code, text]) => code === status && text.length + 1 === size) &&
    (status !== 503 || duration < OWN_503_SECONDS_MAX);
  return {
    /** The answer is one of `REFUSALS`. */
    ...(isRefusal && { isRefusal }),
    /** The request ended at this Unix time. */
    atMs: ts * 1000,
    durationMs: duration * 1000,
    /** Absent if the client gave up before the answer began. Caddy then logs 0 or 499, by its version and the moment. */
    status: status === 0 || status === 499 ? undefined : status,
    client,
    method,
    host: (host.split(':')[0] ?? '').toLowerCase().replace(/\.$/, ''),
    path: uri,
    isTls: tls !== undefined,
  };
}

const isAmount = (value: unknown): value is number =>
  typeof value === 'number' && value >= 0 && value < 1e12;
const isShort = (value: unknown): value is string =>
  typeof value === 'string' && value.length <= 520;

/**
 * Returns the route that Caddy has chosen, and none for the proxy's own redirects: they would make half of the
 * requests to a broken site look good.
 *
 * @param sites The key is the host name.
 */
export function findLoggedRoute(
  sites: ReadonlyMap<string, ServedSite<unknown>>,
  {
    host,
    path,
    status,
    isTls,
  }: Pick<LoggedRequest, 'host' | 'path' | 'isTls'> & Partial<LoggedRequest>,
): HttpRoute | undefined {
  const site = sites.get(host) ?? sites.get(`*${host.slice(host.indexOf('.'))}`);
  if (status === 308 && !isTls && site?.certificate !== undefined) return undefined;
  const folder = `${path.toLowerCase()}/`;
  const route = site?.routes.find((one) => one.path === '/' || folder.startsWith(`${one.path}/`));
  return route?.redirectTo === undefined ? route : undefined;
}
