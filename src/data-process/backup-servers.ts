/** Finds the name servers that work while a node is on a backup uplink (ADR 107). */
import { createSocket } from 'node:dgram';
import { isIPv6, Socket } from 'node:net';
import { attempt } from '../base/attempt.ts';
import { bindUdp } from '../base/io/bind-udp.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import { type BackupExit, DEFAULT_PREFIX_MAX, isOffInternet } from '../dataplane/host/index.ts';
import {
  isLocalAddress,
  matchRoute,
  Netlink,
  openTcpSocketAs,
  openUdpSocketAs,
  queryLink,
} from '../dataplane/io/index.ts';
import { isResponding, parseUpstreams, type ServerGroup } from '../dataplane/names/index.ts';

/** These list the servers of all links, including a modem's, where /etc/resolv.conf has only a local cache. */
const LINK_FILES = [
  '/run/systemd/resolve/resolv.conf',
  '/run/NetworkManager/no-stub-resolv.conf',
  '/run/ppp/resolv.conf',
  '/etc/ppp/resolv.conf',
];
/** A silent server delays the next one, and all must be asked within the time of a query. */
const SERVERS_MAX = 8;
const CACHE_MS = 5000;

/**
 * - `local`: the host itself, or the site: behind a specific route that avoids the backup, or responding from a private
 *   address behind the host's default route.
 * - `private`: has such an address, but has not responded there. It is the carrier's, or a server of the site that is down.
 * - `unchecked`: has such an address, and the host has no way to it except the backup.
 */
export type ServerPlace = 'local' | 'private' | 'unchecked' | 'backup' | 'internet';

export interface KnownServers {
  /** The servers that the host uses. */
  readonly host: readonly string[];
  /** All that the host has been told of. */
  readonly all: readonly string[];
  placeOf(server: string): ServerPlace;
}

const exitFor = (server: string, exits: readonly BackupExit[]) =>
  exits.find(({ localAddress }) => isIPv6(localAddress) === server.includes(':'));

/**
 * The host's local servers come first, because only they know the site's names. The others are asked through the backup:
 * the host's own, those of its links, and the backup's gateway, since most modems and routers forward DNS. Private
 * ones come last, so that queries for the site's server reach the backup only if nothing else works.
 */
export function planBackupServers(
  { host, all, placeOf }: KnownServers,
  exits: readonly BackupExit[],
): { local: string[]; moved: { server: string; exit: BackupExit }[] } {
  const gateways = exits.flatMap(({ gateway, link }) =>
    gateway?.startsWith('fe80:') ? `${gateway}%${link}` : (gateway ?? []),
  );
  const known = new Set([...host, ...all])
    .values()
    .filter((one) => placeOf(one) !== 'local')
    .toArray()
    .slice(0, SERVERS_MAX);
  const isPrivate = (server: string) => ['private', 'unchecked'].includes(placeOf(server));
  const servers = new Set([
    ...known.filter((one) => !isPrivate(one)),
    ...gateways,
    ...known.filter(isPrivate),
  ]);
  const moved = [...servers].flatMap((server) => {
    const exit = exitFor(server, exits);
    return exit ? { server, exit } : [];
  });
  const isMoved = (server: string) => moved.some((one) => one.server === server);
  const local = host.filter((one) => placeOf(one) === 'local');
  const doubtful = host.filter(
    (one) => !local.includes(one) && (placeOf(one) === 'private' || !isMoved(one)),
  );
  return { local: [...local, ...doubtful], moved };
}

/** Caches the groups, because finding them reads files and routes. */
export class BackupServers {
  #cached: { exits: readonly BackupExit[]; untilMs: number; groups: ServerGroup[] } | undefined;
  /** The private servers that have responded to their last check by the host's route. */
  readonly #responding = new Set<string>();
  readonly #checking = new Set<string>();

  /** @returns `undefined` if the kernel cannot be asked. */
  groupsOf(exits: readonly BackupExit[]): readonly ServerGroup[] | undefined {
    const nowMs = performance.now();
    if (this.#cached?.exits !== exits || nowMs >= this.#cached.untilMs) {
      const groups = attempt(() => findGroups(exits, (server) => this.#isAtSite(server)));
      this.#cached = groups && { exits, untilMs: nowMs + CACHE_MS, groups };
    }
    return this.#cached?.groups;
  }

  /** Returns the last result, and starts another check. No file tells reliably which link a server belongs to. */
  #isAtSite(server: string): boolean {
    if (!this.#checking.has(server) && this.#checking.size < SERVERS_MAX) void this.#check(server);
    return this.#responding.has(server);
  }

  async #check(server: string): Promise<void> {
    this.#checking.add(server);
    const responds = await isResponding(server);
    this.#checking.delete(server);
    if (responds === this.#responding.has(server)) return;
    if (this.#responding.size > SERVERS_MAX) this.#responding.clear();
    if (responds) this.#responding.add(server);
    else this.#responding.delete(server);
    this.#cached = undefined;
  }
}

function findGroups(
  exits: readonly BackupExit[],
  isAtSite: (server: string) => boolean,
): ServerGroup[] {
  const resolvConf = readOrEmpty('/etc/resolv.conf');
  const lines = [resolvConf, ...LINK_FILES.map(readOrEmpty)].flatMap((text) => text.split('\n'));
  using netlink = new Netlink();
  const { local, moved } = planBackupServers(
    {
      host: parseUpstreams(resolvConf),
      all: lines.flatMap(parseUpstreams),
      placeOf: (server) => findPlace(netlink, server, exits, isAtSite),
    },
    exits,
  );
  return [
    ...(local.length > 0 ? [{ servers: local }] : []),
    ...moved.map(({ server, exit }) => ({
      servers: [server],
      via: exit.link,
      sockets: socketsOn(exit),
    })),
  ].map((group) => ({ ...group, isDoubtful: true }));
}

function findPlace(
  netlink: Netlink,
  server: string,
  exits: readonly BackupExit[],
  isAtSite: (server: string) => boolean,
): ServerPlace {
  const backup = exits[0]?.link ?? '';
  const index = queryLink(netlink, backup)?.index;
  const [address = '', zone] = server.split('%');
  if (zone !== undefined) return zone === backup || zone === `${index}` ? 'backup' : 'local';
  const route = isLocalAddress(netlink, address) ? 'forbidden' : matchRoute(netlink, address);
  if (route === 'forbidden') return 'local';
  if (route !== undefined && route.prefixLength > DEFAULT_PREFIX_MAX)
    return route.link === index ? 'backup' : 'local';
  if (!isOffInternet(address)) return 'internet';
  if (exitFor(server, exits)?.takesPrivateRanges) return 'backup';
  if (route === undefined || route.link === index) return 'unchecked';
  return isAtSite(server) ? 'local' : 'private';
}

function socketsOn({ link, localAddress }: BackupExit): ServerGroup['sockets'] {
  return {
    udp: async () => {
      const fd = openUdpSocketAs(localAddress, link);
      return bindUdp(createSocket(isIPv6(localAddress) ? 'udp6' : 'udp4'), { fd });
    },
    tcp: () =>
      new Socket({ fd: openTcpSocketAs(localAddress, 0, link), readable: true, writable: true }),
  };
}
