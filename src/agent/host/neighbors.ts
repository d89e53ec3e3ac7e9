/** Reads which addresses this host uses, for `deriveSurroundings`. Sends no packet. */
import { attempt } from '../../base/attempt.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import {
  listRules,
  listTable,
  listTcpPeers,
  MAIN_TABLE,
  withNetlink,
} from '../../dataplane/io/index.ts';

/** Behind the stub of systemd-resolved or NetworkManager, only the last two files name the real servers. */
const RESOLVER_FILES = [
  '/etc/resolv.conf',
  '/run/systemd/resolve/resolv.conf',
  '/run/NetworkManager/no-stub-resolv.conf',
];
/** `default`, `main` and `local`. */
const STANDARD_TABLES = [MAIN_TABLE - 1, MAIN_TABLE, MAIN_TABLE + 1];

/** Returns the host's IPv4 DNS servers. */
export const readDnsServers = (): string[] =>
  RESOLVER_FILES.flatMap(
    (path) => readOrEmpty(path).match(/(?<=^nameserver[ \t]{1,8})[\d.]+/gm) ?? [],
  );

/** Returns the peers of the host's TCP connections, such as the bastion of an ssh session. */
export const readPeers = (): string[] => [
  ...new Set(attempt(() => listTcpPeers('/proc/self/ns/net', 'connected'))),
];

/** Returns the IPv4 destinations in the routing tables of other programs, such as Tailscale's subnet routes. */
export function readPolicyRoutes(): Promise<string[]> {
  return withNetlink(undefined, async (netlink) => {
    netlink.filterDumps();
    const tables = (await listRules(netlink)).flatMap(({ isV6, isOwn, table }) =>
      isV6 || isOwn || !table || STANDARD_TABLES.includes(table) ? [] : table,
    );
    const lists = Array.from(new Set(tables), (table) => listTable(netlink, false, table));
    return (await Promise.all(lists)).flat();
  }).catch(() => []);
}
