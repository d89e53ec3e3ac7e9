/** Finds the name servers that work while a node is on a backup uplink (ADR 107). */
import { createSocket } from 'node:dgram';
import { isIPv6, Socket } from 'node:net';
import { attempt } from '../base/attempt.js';
import { bindUdp } from '../base/io/bind-udp.js';
import { readOrEmpty } from '../base/io/read-or-empty.js';
import { DEFAULT_PREFIX_MAX, type UplinkExit } from '../dataplane/host/index.js';
import {
  isLocalAddress,
  matchRoute,
  Netlink,
  openTcpSocketAs,
  openUdpSocketAs,
  queryLink,
} from '../dataplane/io/index.js';
import { parseUpstreams, type ServerGroup } from '../dataplane/names/index.js';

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

/** `local`: the host itself, or behind a specific route that avoids the backup, as the site's router is. */
export type ServerPlace = 'local' | 'backup' | 'internet';

export interface KnownServers {
  /** The servers that the host uses. */
  readonly host: readonly string[];
  /** All that the host has been told of. */
  readonly all: readonly string[];
  placeOf(server: string): ServerPlace;
}

/**
 * The host's local servers come first, because only they know the site's names. The others are asked through the backup:
 * the host's own, those of its links, and last the backup's gateway, since most modems and routers forward DNS.
 */
export function planBackupServers(
  { host, all, placeOf }: KnownServers,
  exits: readonly UplinkExit[],
): { local: string[]; moved: { server: string; exit: UplinkExit }[] } {
  const gateways = exits.flatMap(({ gateway, link }) =>
    gateway?.startsWith('fe80:') ? `${gateway}%${link}` : (gateway ?? []),
  );
  const reachable = [...host, ...all].filter((server) => placeOf(server) !== 'local');
  const servers = new Set([...[...new Set(reachable)].slice(0, SERVERS_MAX), ...gateways]);
  const moved = [...servers].flatMap((server) => {
    const exit = exits.find(({ localAddress }) => isIPv6(localAddress) === server.includes(':'));
    return exit ? { server, exit } : [];
  });
  const isMoved = (server: string) => moved.some((one) => one.server === server);
  return { local: host.filter((one) => placeOf(one) === 'local' || !isMoved(one)), moved };
}

/** Caches the groups, because finding them reads files and routes. */
export class BackupServers {
  #cached: { exits: readonly UplinkExit[]; untilMs: number; groups: ServerGroup[] } | undefined;

  /** @returns `undefined` if the kernel cannot be asked. */
  groupsOf(exits: readonly UplinkExit[]): readonly ServerGroup[] | undefined {
    const nowMs = performance.now();
    if (this.#cached?.exits !== exits || nowMs >= this.#cached.untilMs) {
      const groups = attempt(() => findGroups(exits));
      this.#cached = groups && { exits, untilMs: nowMs + CACHE_MS, groups };
    }
    return this.#cached?.groups;
  }
}

function findGroups(exits: readonly UplinkExit[]): ServerGroup[] {
  const resolvConf = readOrEmpty('/etc/resolv.conf');
  const lines = [resolvConf, ...LINK_FILES.map(readOrEmpty)].flatMap((text) => text.split('\n'));
  const netlink = new Netlink();
  try {
    const { local, moved } = planBackupServers(
      {
        host: parseUpstreams(resolvConf),
        all: lines.flatMap(parseUpstreams),
        placeOf: (server) => findPlace(netlink, server, exits[0]?.link ?? ''),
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
  } finally {
    netlink.close();
  }
}

function findPlace(netlink: Netlink, server: string, backup: string): ServerPlace {
  const index = queryLink(netlink, backup)?.index;
  const [address = '', zone] = server.split('%');
  if (zone !== undefined) return zone === backup || zone === `${index}` ? 'backup' : 'local';
  const route = isLocalAddress(netlink, address) ? 'forbidden' : matchRoute(netlink, address);
  if (route === 'forbidden') return 'local';
  if (route === undefined || route.prefixLength <= DEFAULT_PREFIX_MAX) return 'internet';
  return route.link === index ? 'backup' : 'local';
}

function socketsOn({ link, localAddress }: UplinkExit): ServerGroup['sockets'] {
  return {
    udp: async () => {
      const fd = openUdpSocketAs(localAddress, link);
      return bindUdp(createSocket(isIPv6(localAddress) ? 'udp6' : 'udp4'), { fd });
    },
    tcp: () =>
      new Socket({ fd: openTcpSocketAs(localAddress, 0, link), readable: true, writable: true }),
  };
}
