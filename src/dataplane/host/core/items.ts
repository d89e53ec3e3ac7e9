/**
 * An item describes, as data, one thing that Shoal wants in the host's network namespace. Items refer to links by name,
 * because indexes change.
 */

export interface LinkItem {
  readonly kind: 'link';
  readonly name: string;
  readonly mac?: string;
  readonly mtuBytes?: number;
  /** The link is a bridge with this MAC, and is created from it. */
  readonly bridgeMac?: string;
  /** The link is an isolated port of this bridge. */
  readonly portOf?: string;
  /**
   * Creates any other link again. It runs beside the reconciliation, and so may declare items.
   *
   * @returns False if the link is no longer needed; the items of its owner are then released.
   */
  readonly recreate?: () => Promise<boolean>;
  /** The link's tc redirects, which its owner checks and sets. */
  readonly redirects?: { isPresent(index: number): Promise<boolean>; apply(): Promise<void> };
}

interface AddressItem {
  readonly kind: 'address';
  readonly link: string;
  /** The address has its prefix length. IPv6 is in the form of RFC 5952, like all addresses of items. */
  readonly cidr: string;
}

export interface RouteItem {
  readonly kind: 'route';
  readonly link: string;
  readonly destination: string;
  readonly table: number;
  /**
   * An on-link gateway, `direct` for a subnet of the link, or `local` to deliver to this host. On the link `lo` also
   * `unreachable`, or `throw` to continue with the next rule.
   */
  readonly via: string;
  readonly mtuBytes?: number | undefined;
  /** The link is not Shoal's, so the route does not disappear with Shoal's links. */
  readonly isOnHostLink?: true;
}

/** A policy routing rule, as in ip-rule(8). */
export interface RuleItem {
  readonly kind: 'rule';
  readonly isV6: boolean;
  readonly priority: number;
  readonly inputLink?: string;
  /** Matches sockets that are bound to this link. */
  readonly outputLink?: string;
  /** Matches packets whose mark has all these bits. */
  readonly markBits?: number;
  /** A single address. */
  readonly from?: string;
  readonly to?: string;
  /** Matches only packets without a mark. */
  readonly isUnmarked?: boolean;
  /** Without a table, the rule drops the packets. */
  readonly table?: number;
  /** The table's routes with a prefix of at most this length are ignored. */
  readonly suppressPrefixLength?: number;
}

interface NeighborItem {
  readonly kind: 'neighbor';
  readonly link: string;
  readonly address: string;
  readonly mac: string;
}

/** An eBPF program at a link's ingress, or at its egress. */
interface FilterItem {
  readonly kind: 'filter';
  readonly link: string;
  readonly rank: number;
  readonly hook?: 'egress';
  readonly programFd: number;
  readonly programId: number;
}

/** An nftables table. */
export interface TableItem {
  readonly kind: 'table';
  readonly family: 'ip' | 'ip6' | 'inet' | 'bridge' | 'arp' | 'netdev';
  readonly name: string;
  /** The sets and chains, in the syntax of nft. They must load where Shoal's links do not exist: operators save them. */
  readonly body: string;
  /** The table masquerades this subnet. Flows that began while it was missing are forgotten, so that they are translated. */
  readonly masquerades?: string;
}

/** A chain of Shoal's own in iptables, and the jump to it. */
export interface ChainItem {
  readonly kind: 'chain';
  /** `iptables` or `ip6tables`, possibly followed by `-nft` or `-legacy`. */
  readonly program: string;
  readonly table: string;
  readonly parent: string;
  readonly name: string;
  /** `last`: the jump follows every rule of the parent that could drop a packet, except a final catch-all. */
  readonly position: 'first' | 'last';
  /** The rules must be spelled as `iptables -S` prints them, because they are compared as text. */
  readonly rules: readonly string[];
}

/** A setting of a link. When it is no longer wanted, it takes the value `original`, or else that of `all`. */
export interface SysctlItem {
  readonly kind: 'sysctl';
  readonly link: string;
  readonly isV6: boolean;
  readonly name: string;
  readonly value: string;
  readonly original?: string;
  /** The index of a link that is not Shoal's, by which it is found after it was renamed. */
  readonly hostLink?: number;
}

/** IPv6 forwarding for all links, on a kernel that has no setting for single ones. */
interface ForwardingItem {
  readonly kind: 'forwarding';
}

/** The kernel forwards at any value but 0. Other programs write 1, so this value shows that only Shoal needs it. */
export const OWN_FORWARDING = '2';

/** A firewalld policy that accepts forwarded packets from these subnets. */
export interface FirewalldItem {
  readonly kind: 'firewalld';
  readonly name: string;
  readonly subnets: readonly string[];
}

export type HostItem = (
  | LinkItem
  | AddressItem
  | RouteItem
  | RuleItem
  | NeighborItem
  | FilterItem
  | TableItem
  | ChainItem
  | SysctlItem
  | ForwardingItem
  | FirewalldItem
) & {
  /** Names earlier items of the same owner. While one of them is missing, this item is taken away. */
  readonly requires?: readonly string[];
};

export type ItemKind = HostItem['kind'];

/**
 * A topic says what an event of the kernel may have changed. `link NAME` covers all that belongs to this link; `links`
 * is any link that is not Shoal's, or an address of it; `routes` is a default route.
 */
export type Topic =
  `link ${string}` | 'links' | 'routes' | 'rules' | 'tables' | 'chains' | 'sysctls';

/** Returns whether Shoal gives links this name. The host's attachments to users' networks can have any. */
export const isShoalLink = (name: string) => /^(shoal-|sh[vt][0-9a-f]{12}$)/.test(name);

/** Returns whether a link's name may be written into firewall rules, where other characters have a meaning. */
export const isPlainName = (name: string) => /^\w[\w.-]*$/.test(name);

/** The loopback device has this index in every namespace. */
export const LOOPBACK_INDEX = 1;
export const MAIN = 254;
export const LOCAL = 255;
const TABLE_NAMES: Partial<Record<number, string>> = { [MAIN]: 'main', [LOCAL]: 'local' };

export const hasNoHop = ({ via }: RouteItem) => via === 'throw' || via === 'unreachable';

/** Identifies an item, and shows it in the words of `ip`, `nft` and `sysctl`. */
export function itemName(item: HostItem): string {
  return `${item.kind} ${describeItem(item)}`;
}

/** Returns a name like `itemName`, which for a setting stays the same when its link is renamed. */
export function identifyItem(item: HostItem): string {
  return itemName(
    item.kind === 'sysctl' && item.hostLink ? { ...item, link: `#${item.hostLink}` } : item,
  );
}

export function describeItem(item: HostItem): string {
  switch (item.kind) {
    case 'link':
      return item.name;
    case 'address':
      return `${item.cidr} dev ${item.link}`;
    case 'route': {
      const { destination, link, table, via } = item;
      const route = hasNoHop(item) ? `${via} ${destination}` : `${destination} dev ${link}`;
      return `${route} table ${TABLE_NAMES[table] ?? table}`;
    }
    case 'rule':
      return describeRule(item);
    case 'neighbor':
      return `${item.address} dev ${item.link}`;
    case 'filter':
      return `${item.rank} dev ${item.link}${item.hook ? ' egress' : ''}`;
    case 'table':
      return `${item.family} ${item.name}`;
    case 'chain':
      return `${item.program} -t ${item.table} ${item.name}`;
    case 'sysctl':
      return `net.${item.isV6 ? 'ipv6' : 'ipv4'}.conf.${item.link}.${item.name}=${item.value}`;
    case 'forwarding':
      return `net.ipv6.conf.all.forwarding=${OWN_FORWARDING}`;
    case 'firewalld':
      return `policy ${item.name}`;
  }
}

export function describeRule(rule: Omit<RuleItem, 'kind'>): string {
  const { isV6, priority, from, to, isUnmarked, markBits, inputLink, outputLink, table } = rule;
  return [
    `${isV6 ? '-6' : '-4'} priority ${priority}`,
    from && `from ${from}`,
    to && `to ${to}`,
    isUnmarked && 'fwmark 0',
    markBits && `fwmark 0x${markBits.toString(16)}`,
    inputLink && `iif ${inputLink}`,
    outputLink && `oif ${outputLink}`,
    table === undefined ? 'blackhole' : `lookup ${TABLE_NAMES[table] ?? table}`,
    rule.suppressPrefixLength !== undefined && `suppress_prefixlength ${rule.suppressPrefixLength}`,
  ]
    .filter(Boolean)
    .join(' ');
}

export function topicsOf(item: HostItem): Topic[] {
  switch (item.kind) {
    case 'link':
      return [`link ${item.name}`];
    case 'rule':
      return ['rules'];
    case 'table':
    case 'firewalld':
      return ['tables'];
    case 'forwarding':
      return ['sysctls'];
    case 'chain':
      return ['chains'];
    case 'sysctl':
      return [`link ${item.link}`, 'sysctls'];
    default:
      return [`link ${item.link}`];
  }
}

/**
 * Returns whether the item would stay after Shoal's links were deleted. The next process and `shoal uninstall` must
 * know such items.
 */
export function outlivesLinks(item: HostItem): boolean {
  if (item.kind === 'sysctl') return item.hostLink !== undefined;
  if (item.kind === 'route') return item.link === 'lo' || item.isOnHostLink === true;
  return ['rule', 'table', 'chain', 'forwarding', 'firewalld'].includes(item.kind);
}
