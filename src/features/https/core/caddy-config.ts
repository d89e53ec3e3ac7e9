/**
 * This file derives Caddy's JSON configuration. Caddy expands `{…}` in most strings, so every text that comes from a user
 * has passed a syntax without braces (`features/https/model/http-values.ts`).
 */
import { createHash } from 'node:crypto';
import { formatHostPort } from '../../../base/host-port.js';
import { type HttpRoute, PROXY_PORTS } from '../model/http-routes.js';
import type { ServedSite } from './served-sites.js';

const NS_PER_SECOND = 1e9;
/** A client has this long from its connection to its first request, if a reload falls between them. */
const HANDSHAKE_NS = 2 * NS_PER_SECOND;
/** The default up to Caddy 2.11.4. Later versions would refuse large cookies, from 16 KiB on. */
const HEADER_BYTES_MAX = 1 << 20;
/** A client may pause an upload or a download for this long. */
const STALL_NS_MAX = 86_400 * NS_PER_SECOND;
const MARKER_PORT_BASE = 2000;
/** A token is base64url (RFC 8555 §8.3), so the answer cannot echo other text. */
const CHALLENGE_PATTERN = '^/\\.well-known/acme-challenge/([A-Za-z0-9_-]+)$';
/** Caddy replaces the three usual headers. A task may believe these too, or take `_` for `-` as CGI does. */
const FORGEABLE_HEADERS = [
  'Forwarded',
  'X-Forwarded-Port',
  'X_Real_Ip',
  'X_Real-Ip',
  'X-Real_Ip',
  ...['For', 'Proto', 'Host'].flatMap((end) =>
    ['X_Forwarded_', 'X_Forwarded-', 'X-Forwarded_'].map((start) => start + end),
  ),
];

type Json = Readonly<Record<string, unknown>>;

export interface CaddyInput {
  readonly sites: readonly ServedSite[];
  /** The task is attached to the networks with these ids. Packets to another VIP would leave by its default route. */
  readonly networkIds: ReadonlySet<string>;
  readonly acmeThumbprint: string | undefined;
  /** Clients reach the task's port 443 at this port. */
  readonly httpsPort: number;
  /** Caddy may write into this folder, which has its admin socket. */
  readonly runFolder: string;
}

export const ADMIN_SOCKET = 'admin.sock';

/**
 * Settings that an older Caddy refuses by their name. From 2.7 on, a reload can leave WebSockets and handshakes alone.
 * After 2.11.4, Caddy has limits for stalled transfers, of one minute unless they are set.
 */
export const NEWER_SETTINGS = ['stream_close_delay', 'read_idle_timeout'] as const;
export type NewerSetting = (typeof NEWER_SETTINGS)[number];

/** @param known The newer settings that the configuration may use. */
export function buildCaddyConfig(input: CaddyInput, known: readonly NewerSetting[]): Json {
  const isGraceful = known.includes('stream_close_delay');
  const stalls = known.includes('read_idle_timeout') && {
    read_idle_timeout: STALL_NS_MAX,
    write_idle_timeout: STALL_NS_MAX,
  };
  const { sites, runFolder, httpsPort } = input;
  const forward = ({ routes }: ServedSite) =>
    routes.map((route) => ({
      ...(route.path !== '/' && { match: [{ path: [route.path, `${route.path}/*`] }] }),
      handle: [
        input.networkIds.has(route.networkId)
          ? reverseProxy(route, isGraceful)
          : respond(503, 'The proxy does not reach this service yet.'),
      ],
    }));
  const plain = (site: ServedSite) => {
    if (site.certificate !== undefined) return [{ handle: [redirect(httpsPort)] }];
    // A name with an own certificate is never served without it.
    return typeof site.owner.certificate === 'string'
      ? forward(site)
      : [{ handle: [respond(503, 'The proxy has no certificate for this name.')] }];
  };
  const pems = new Map(
    sites.flatMap(({ certificate: one }) => (one ? [[one.chainPem, one.keyPem]] : [])),
  );
  const marker = isGraceful ? deriveMarker(input) : undefined;
  return {
    admin: {
      listen: `unix/${runFolder}/${ADMIN_SOCKET}`,
      origins: ['localhost'],
      // Caddy would otherwise save the configuration with its keys to the disk.
      config: { persist: false },
    },
    storage: { module: 'file_system', root: `${runFolder}/storage` },
    apps: {
      tls: {
        certificates: { load_pem: [...pems].map(([certificate, key]) => ({ certificate, key })) },
        // Stapling would make each reload wait for the issuer.
        disable_ocsp_stapling: true,
      },
      http: {
        ...(isGraceful && { shutdown_delay: HANDSHAKE_NS }),
        servers: {
          http: {
            ...server(PROXY_PORTS.http, marker, [
              ...answerChallenges(input),
              ...sites.map((site) => routeOf(site, plain(site))),
            ]),
            ...stalls,
          },
          https: {
            ...server(
              PROXY_PORTS.https,
              marker,
              sites.map((site) => routeOf(site, site.certificate ? forward(site) : [])),
            ),
            ...stalls,
            tls_connection_policies: [{}],
          },
        },
      },
    },
  };
}

/**
 * A server that shuts down drops the requests that it has not read yet. `shutdown_delay` keeps the old servers for
 * these, but only those that lose an address in the reload. So each configuration has a loopback address of its own.
 */
function deriveMarker(input: CaddyInput): string {
  const text = JSON.stringify(buildCaddyConfig(input, []));
  const bytes = createHash('sha256').update(text).digest().subarray(0, 3);
  return `127.${bytes.map((byte) => 1 + (byte % 254)).join('.')}`;
}

/** During that delay each answer ends its connection, so a busy client does not send into one that is being closed. */
const CLOSE_WHEN_OLD: Json = {
  match: [{ vars: { '{http.shutting_down}': ['true'] }, header: { Upgrade: null } }],
  handle: [{ handler: 'headers', response: { set: { Connection: ['close'] } } }],
};

function server(port: number, marker: string | undefined, routes: readonly Json[]): Json {
  const rest = { handle: [respond(404, 'No service has this name.')] };
  return {
    listen: [`:${port}`, ...(marker ? [`${marker}:${MARKER_PORT_BASE + port}`] : [])],
    protocols: port === PROXY_PORTS.https ? ['h1', 'h2'] : ['h1'],
    automatic_https: { disable: true },
    read_header_timeout: 30 * NS_PER_SECOND,
    max_header_bytes: HEADER_BYTES_MAX,
    routes: [...(marker ? [CLOSE_WHEN_OLD] : []), ...routes, rest],
  };
}

/** Caddy compares the header `Host` with its trailing dot. */
const spellings = ({ host }: ServedSite) => [host, `${host}.`];

function routeOf(site: ServedSite, routes: readonly Json[]): Json {
  const rest = { handle: [respond(404, 'No service has this path.')] };
  return {
    match: [{ host: spellings(site) }],
    handle: [{ handler: 'subroute', routes: [...routes, rest] }],
  };
}

function answerChallenges({ sites, acmeThumbprint = '' }: CaddyInput): Json[] {
  const host = sites.filter(({ owner }) => owner.certificate === 'auto').flatMap(spellings);
  if (host.length === 0 || !/^[\w-]+$/.test(acmeThumbprint)) return [];
  return [
    {
      match: [{ host, path_regexp: { name: 'token', pattern: CHALLENGE_PATTERN } }],
      handle: [{ ...respond(200, ''), body: `{http.regexp.token.1}.${acmeThumbprint}` }],
    },
  ];
}

function respond(status: number, sentence: string): Json {
  const headers = { 'Content-Type': ['text/plain; charset=utf-8'] };
  return { handler: 'static_response', status_code: status, headers, body: `${sentence}\n` };
}

function redirect(httpsPort: number): Json {
  const port = httpsPort === PROXY_PORTS.https ? '' : `:${httpsPort}`;
  const headers = { Location: [`https://{http.request.host}${port}{http.request.uri}`] };
  return { handler: 'static_response', status_code: 308, headers };
}

function reverseProxy({ address, port, otherPorts = [] }: HttpRoute, isGraceful: boolean): Json {
  // Caddy picks an upstream at random. With several ports about every other attempt is refused, so it needs many.
  const retryNs = NS_PER_SECOND / (otherPorts.length > 0 ? 50 : 4);
  return {
    handler: 'reverse_proxy',
    upstreams: [port, ...otherPorts].map((one) => ({
      dial: formatHostPort({ address, port: one }),
    })),
    // A VIP balances connections. One that is kept and reused would stay with its task through a drain.
    transport: { protocol: 'http', keep_alive: { enabled: false }, compression: false },
    // Caddy repeats a request whose connection was refused, and a GET that got no answer.
    load_balancing: { try_duration: 2 * NS_PER_SECOND, try_interval: retryNs },
    headers: {
      request: { set: { 'X-Real-Ip': ['{http.request.remote.host}'] }, delete: FORGEABLE_HEADERS },
    },
    ...(isGraceful && { stream_close_delay: 365 * 86_400 * NS_PER_SECOND }),
  };
}
