/** What the parts of `life` agree on. */
export const MANAGERS = ['a', 'b', 'c'] as const;
/** The last one is behind NAT. */
export const WORKERS = ['d', 'e'] as const;
export const HOSTS = [...MANAGERS, ...WORKERS] as const;
export type Host = (typeof HOSTS)[number];
/** When a step begins, one host has the database, one leads the managers, and one holds the floating address. */
export const DUTIES = ['home', 'leader', 'holder'] as const;
export type Duty = (typeof DUTIES)[number];

/** The laptop is also the clients' host, the issuer, the name server, the registry and the router of `e`. */
export const LAPTOP = '192.0.2.100';
export const FLOATING = '192.0.2.50';
/** The host behind NAT. */
export const HIDDEN = { host: 'e', address: '192.168.5.2', router: '192.168.5.1' } as const;
/** Its second uplink. That is a tunnel on the same cable, so `cut-link` cuts both. */
export const LTE = { address: '100.64.0.2', router: '100.64.0.1' } as const;
export const numberOf = (host: Host) => HOSTS.indexOf(host) + 1;
export const addressOf = (host: Host) =>
  host === HIDDEN.host ? HIDDEN.address : `192.0.2.${numberOf(host)}`;
/**
 * The shop reaches this server on the laptop through a route. Every host can also reach it directly, so a leak shows as
 * a connection from a host that is not a gateway.
 */
export const PARTNER = { address: '198.51.100.1', port: 7002 } as const;
export const GATEWAYS = ['e', 'd'] as const;
export const SHOP = 'shop.example.org';
export const BLOG = 'blog.example.org';
export const REGISTRY = 'images.example.org:5000';
export const UDP_PORT = 7000;
/** Tasks send one line to this port of the laptop when they have something to tell the checkers. */
export const REPORT_PORT = 7001;
/** Only encrypted networks and TLS carry this text. */
export const SECRET_TEXT = 'for-the-shop-only';

/** Lists Shoal's processes on a host, including those in its scopes. */
export const LIST_PROCESSES =
  'cat /sys/fs/cgroup/system.slice/shoal.service/cgroup.procs /sys/fs/cgroup/shoal-*/cgroup.procs 2>/dev/null || true';

/** `page`, `slow`, `order` and `route` go to the shop, `blog` and `knock` to the blog, and `udp` to the clock. */
export const PROBES = ['page', 'slow', 'order', 'route', 'blog', 'knock', 'udp'] as const;
export type Probe = (typeof PROBES)[number];

/** Each probe asks at least this often, and gives up after that time. */
export const PROBE_GAP_MS_MAX = 2_000;
export const REQUEST_MS_MAX = 8_000;

/** Times are those of the laptop's clock, which no fault changes. */
export interface Request {
  readonly probe: Probe;
  readonly startMs: number;
  readonly endMs: number;
  /** An order has the id of its row. */
  readonly id: number;
  /** Exactly one of these two is set. */
  readonly answer?: string;
  readonly error?: string;
}

export interface TaskReport {
  readonly atMs: number;
  readonly line: string;
}
