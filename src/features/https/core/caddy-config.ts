/**
 * This file derives Caddy's JSON configuration. Caddy expands `{…}` in most strings, so every text that comes from a user
 * has passed a syntax without braces (`model/http-values.ts`, `htpasswd.ts`).
 */
import { createHash } from 'node:crypto';
import { formatHostPort } from '../../../base/host-port.ts';
import { type HttpRoute, PROXY_PORTS } from '../../../model/https/http-routes.ts';
import { ACCESS_LOGGING, REFUSALS, SKIP_OLD_UPGRADES } from './access-log.ts';
import { formatRange, matchClient, matchRanges } from './address-patterns.ts';
import type { ServedSite } from './served-sites.ts';

const NS_PER_SECOND = 1e9;
/** A client has this long from its connection to its first request, if a reload falls between them. */
const HANDSHAKE_NS = 2 * NS_PER_SECOND;
/** The default up to Caddy 2.11.4. Later versions would refuse large cookies, from 16 KiB on. */
const HEADER_BYTES_MAX = 1 << 20;
/** A client may pause an upload or a download for this long. */
const STALL_NS_MAX = 86_400 * NS_PER_SECOND;
const H2C_SILENCE_NS_MAX = 300 * NS_PER_SECOND;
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
  /** The same for port 80. */
  readonly httpPort?: number;
  /** Caddy may write into this folder, which has its admin socket. */
  readonly runFolder: string;
}

export const ADMIN_SOCKET = 'admin.sock';

/**
 * Settings that an older Caddy refuses by their name. From 2.7 on, a reload can leave WebSockets and handshakes alone.
 * After 2.11.4, Caddy has limits for stalled transfers, of one minute unless they are set. `trusted_proxies_unix` only
 * tells Caddy 2.11, which can close an h2c connection after its request.
 */
export const NEWER_SETTINGS = [
  'stream_close_delay',
  'read_idle_timeout',
  'trusted_proxies_unix',
] as const;
export type NewerSetting = (typeof NEWER_SETTINGS)[number];

/** @param known The newer settings that the configuration may use. */
export function buildCaddyConfig(input: CaddyInput, known: readonly NewerSetting[]): Json {
  const isGraceful = known.includes('stream_close_delay');
  const stalls = known.includes('read_idle_timeout') && {
    read_idle_timeout: STALL_NS_MAX,
    write_idle_timeout: STALL_NS_MAX,
  };
  const { sites, runFolder, httpsPort, httpPort = PROXY_PORTS.http } = input;
  const hasH2c = sites.some(({ routes }) => routes.some(isH2c));
  const closesH2c = hasH2c && known.includes('trusted_proxies_unix');
  const secure = new Set(sites.flatMap((site) => (isPlain(site) ? [] : site.host)));
  const answer = (route: HttpRoute): Json => {
    const { redirectTo: to, networkId } = route;
    if (to !== undefined) {
      if (secure.has(to)) return redirect('https', to, httpsPort);
      const plain = redirect('http', to, httpPort);
      return route.trustedProxies ? keepHttpsOfCdn(to, plain) : plain;
    }
    if (!input.networkIds.has(networkId)) return refuse(REFUSALS.network);
    return reverseProxy(route, isGraceful, isH2c(route) && !closesH2c);
  };
  const forward = (site: ServedSite) => [
    ...protect(site),
    ...site.routes.map((route) => ({
      ...below(route.path),
      handle: [...findClient(route), answer(route)],
    })),
  ];
  const plain = (site: ServedSite) => {
    if (site.certificate !== undefined)
      return [{ handle: [redirect('https', '{http.request.host}', httpsPort)] }];
    return isPlain(site) ? forward(site) : [{ handle: [refuse(REFUSALS.certificate)] }];
  };
  const pems = new Map(
    sites.flatMap(({ certificate: one }) => (one ? [[one.chainPem, one.keyPem]] : [])),
  );
  const loaded = Array.from(pems, ([certificate, key]) => ({
    certificate,
    key,
    tags: deriveTags(certificate),
  }));
  const marker = isGraceful ? deriveMarker(input) : undefined;
  return {
    admin: {
      listen: `unix/${runFolder}/${ADMIN_SOCKET}`,
      origins: ['localhost'],
      // Caddy would otherwise save the configuration with its keys to the disk.
      config: { persist: false },
    },
    logging: ACCESS_LOGGING,
    storage: { module: 'file_system', root: `${runFolder}/storage` },
    apps: {
      tls: {
        certificates: { load_pem: loaded },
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
            ...(sites.some(takesPlainH2) && { protocols: ['h1', 'h2c'] }),
            ...(closesH2c && { trusted_proxies_unix: false }),
          },
          https: {
            ...server(PROXY_PORTS.https, marker, [
              // An issuer follows the redirect of a CDN to HTTPS.
              ...answerChallenges(input),
              ...sites.map((site) => routeOf(site, site.certificate ? forward(site) : [])),
            ]),
            ...stalls,
            tls_connection_policies: [...sites.flatMap(selectCertificate), {}],
          },
        },
      },
    },
  };
}

/** Caddy keeps a certificate with its tags through reloads, so a tag depends only on the certificate. */
const deriveTags = (chainPem: string) => [createHash('sha256').update(chainPem).digest('hex')];

/**
 * Without this policy Caddy would serve any certificate that lists the name, also one of another stack. Caddy takes the
 * first policy that matches, and the sites have exact names before wildcards.
 */
function selectCertificate({ host, certificate }: ServedSite): Json[] {
  if (certificate === undefined) return [];
  const selection = { any_tag: deriveTags(certificate.chainPem) };
  return [{ match: { sni: [host] }, certificate_selection: selection }];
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
    logs: {},
    routes: [marker ? CLOSE_WHEN_OLD : SKIP_OLD_UPGRADES, ...routes, rest],
  };
}

/** Caddy compares the header `Host` with its trailing dot. */
const spellings = ({ host }: ServedSite) => [host, `${host}.`];

function routeOf(site: ServedSite, routes: readonly Json[]): Json {
  const rest = { handle: [respond(404, 'No service has this path.')] };
  return {
    match: [{ host: spellings(site) }],
    handle: [subroute(...routes, rest)],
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

const refuse = ([status, sentence]: readonly [number, string]) => respond(status, sentence);

function redirect(scheme: 'http' | 'https', host: string, port: number): Json {
  const origin = `${scheme}://${host}${port === PROXY_PORTS[scheme] ? '' : `:${port}`}`;
  const headers = { Location: [`${origin}{http.request.uri}`] };
  return { handler: 'static_response', status_code: 308, headers };
}

/** A CDN may end HTTPS itself. The sender needs no check: a forged header changes only the forger's own redirect. */
function keepHttpsOfCdn(host: string, otherwise: Json): Json {
  const match = [{ header: { 'X-Forwarded-Proto': ['https'] } }];
  const secure = { match, handle: [redirect('https', host, PROXY_PORTS.https)] };
  return { handler: 'subroute', routes: [secure, { handle: [otherwise] }] };
}

const isH2c = ({ protocol }: HttpRoute) => protocol === 'h2c';
/** Only the user's choice serves a name without TLS. A missing certificate does not. */
const isPlain = ({ owner }: ServedSite) => owner.certificate === 'none';
const takesPlainH2 = (site: ServedSite) => isPlain(site) && site.routes.some(isH2c);

const below = (path: string) => path !== '/' && { match: [{ path: [path, `${path}/*`] }] };
const subroute = (...routes: Json[]) => ({ handler: 'subroute', routes });
const setHeader = (name: string, value: string) => ({
  handler: 'headers',
  request: { set: { [name]: [value] } },
});

/** Returns the handlers that put the client's address into `X-Real-Ip`, if the route has trusted proxies. */
function findClient({ trustedProxies }: HttpRoute): Json[] {
  if (trustedProxies === undefined) return [];
  const client = { name: 'client', pattern: matchClient(trustedProxies) };
  return [
    setHeader('X-Real-Ip', '{http.request.remote.host}'),
    // The placeholder joins the header's lines. The matcher would try each alone, and the first may be the client's.
    setHeader('X-Forwarded-For', '{http.request.header.X-Forwarded-For}'),
    subroute({
      match: [
        {
          remote_ip: { ranges: trustedProxies.map(formatRange) },
          header_regexp: { 'X-Forwarded-For': client },
        },
      ],
      handle: [setHeader('X-Real-Ip', '{http.regexp.client.1}')],
    }),
  ];
}

/** Returns the routes that turn clients away. They precede all services of the name, so a longer path is no way around. */
function protect(site: ServedSite): Json[] {
  const limits = site.routes.flatMap((route) => {
    const { path, allowFrom, trustedProxies } = route;
    if (allowFrom === undefined) return [];
    const allowed = trustedProxies
      ? { header_regexp: { 'X-Real-Ip': { pattern: `(?i)^${matchRanges(allowFrom)}$` } } }
      : { remote_ip: { ranges: allowFrom.map(formatRange) } };
    const refusal = { match: [{ not: [allowed] }], handle: [refuse(REFUSALS.denied)] };
    return { ...below(path), handle: [...findClient(route), subroute(refusal)] };
  });
  // A request has one password, and Caddy takes only the first route of a group.
  const logins = Array.from(site.accounts, ([path, accounts]) => ({
    ...below(path),
    group: 'login',
    handle: [askForPassword(accounts)],
  }));
  return [...refuseAmbiguousPaths(site), ...limits, ...logins];
}

/** The task of a shorter path might read such a path as a protected one, although Caddy does not. */
function refuseAmbiguousPaths({ routes }: ServedSite): Json[] {
  const paths = routes.flatMap(({ path, allowFrom, auth }) =>
    path !== '/' && (allowFrom ?? auth) !== undefined ? `${path};*` : [],
  );
  if (paths.length === 0) return [];
  // Only an expression sees the path before Caddy has resolved its dots.
  const expression = String.raw`{http.request.uri.path}.matches(r'\\|/\.\.(/|$)|;.*/')`;
  return [
    { match: [{ expression }, { path: paths }], handle: [respond(400, 'The path is ambiguous.')] },
  ];
}

function askForPassword(lines: string): Json {
  if (lines === '') return refuse(REFUSALS.passwords);
  const accounts = lines.split('\n').map((line) => {
    const [username, password] = line.split(':');
    return { username, password };
  });
  // Without the cache each request would cost a run of bcrypt.
  return { handler: 'authentication', providers: { http_basic: { accounts, hash_cache: {} } } };
}

/**
 * Caddy before 2.11 keeps an h2c connection for each spelling of an address, whatever `keep_alive` says. The time as a
 * zone, which the kernel ignores, gives it a new one each second. `H2C_SILENCE_NS_MAX` closes the old ones.
 */
const spellAnew = (address: string) =>
  `${address.includes(':') ? '' : '::ffff:'}${address}%{time.now.unix}`;

function reverseProxy(route: HttpRoute, isGraceful: boolean, isPooled: boolean): Json {
  const { port, otherPorts = [], trustedProxies } = route;
  const address = isPooled ? spellAnew(route.address) : route.address;
  const client = [
    trustedProxies ? '{http.request.header.X-Real-Ip}' : '{http.request.remote.host}',
  ];
  const set = {
    'X-Real-Ip': client,
    // Caddy keeps only `X-Forwarded-Proto` of a trusted proxy, because a CDN passes on a forged `X-Forwarded-Host`.
    ...(trustedProxies && {
      'X-Forwarded-For': client,
      'X-Forwarded-Host': ['{http.request.hostport}'],
    }),
  };
  // Caddy picks an upstream at random. With several ports about every other attempt is refused, so it needs many.
  const retryNs = NS_PER_SECOND / (otherPorts.length > 0 ? 50 : 4);
  return {
    handler: 'reverse_proxy',
    upstreams: [port, ...otherPorts].map((one) => ({
      dial: formatHostPort({ address, port: one }),
    })),
    // A VIP balances connections. One that is kept and reused would stay with its task through a drain.
    transport: {
      protocol: 'http',
      keep_alive: { enabled: false },
      compression: false,
      ...(isH2c(route) && { versions: ['h2c', '2'] }),
      ...(isPooled && { read_timeout: H2C_SILENCE_NS_MAX }),
    },
    // Caddy repeats a request whose connection was refused, and a GET that got no answer.
    load_balancing: { try_duration: 2 * NS_PER_SECOND, try_interval: retryNs },
    headers: { request: { set, delete: FORGEABLE_HEADERS } },
    ...(trustedProxies && { trusted_proxies: trustedProxies.map(formatRange) }),
    ...(isGraceful && { stream_close_delay: 365 * 86_400 * NS_PER_SECOND }),
  };
}
