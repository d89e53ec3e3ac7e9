import { AF } from '../sockets.ts';
import { decodeAddress, encodeAddress } from './addresses.ts';
import {
  attribute,
  decodeAttributes,
  macBytes,
  NLM_F_CREATE,
  NLM_F_REPLACE,
  netlinkText,
  optional,
  RTM,
  readNetlinkText,
  u8,
  u32,
} from './message.ts';
import { decodeHops, type NextHop } from './route-lookup.ts';
import { ignoring, type Netlink } from './socket.ts';

// linux/rtnetlink.h, linux/fib_rules.h and linux/neighbour.h
/** The size of `struct rtmsg`, `struct fib_rule_hdr` and `struct ndmsg`. */
const HEADER_BYTES = 12;
const RTA = {
  DST: 1,
  OIF: 4,
  GATEWAY: 5,
  PRIORITY: 6,
  PREFSRC: 7,
  METRICS: 8,
  MULTIPATH: 9,
  TABLE: 15,
};
const RTAX_MTU = 2;
const FRA = {
  DST: 1,
  SRC: 2,
  IIFNAME: 3,
  PRIORITY: 6,
  FWMARK: 10,
  SUPPRESS_IFGROUP: 13,
  SUPPRESS_PREFIXLEN: 14,
  TABLE: 15,
  FWMASK: 16,
  OIFNAME: 17,
  PROTOCOL: 21,
  IP_PROTO: 22,
  SPORT_RANGE: 23,
};
/** The attributes TUN_ID, L3MDEV, UID_RANGE, IP_PROTO, both port ranges, DSCP and FLOWLABEL. */
const OTHER_SELECTORS = [12, 19, 20, 22, 23, 24, 25, 26];
const FIB_RULE_INVERT = 2;
const NOT_SUPPRESSED = -1;
const NDA = { DST: 1, LLADDR: 2, IFINDEX: 8 };
const RTN = { UNICAST: 1, LOCAL: 2, UNREACHABLE: 7, THROW: 9 };
const RT_SCOPE = { UNIVERSE: 0, LINK: 253, HOST: 254 };
const RTPROT_KERNEL = 2;
const RTPROT_BOOT = 3;
const RTNH_F_ONLINK = 4;
const FR_ACT = { TO_TBL: 1, BLACKHOLE: 6 };
const NUD_PERMANENT = 0x80;
const IPPROTO_UDP = 17;
export const MAIN_TABLE = 254;
export const LOCAL_TABLE = 255;

export interface KernelRoute {
  /** The address has its prefix length. */
  readonly destination: string;
  readonly table: number;
  /** Index of the link. */
  readonly link: number;
  /** Without this and `isDirect`, the route is `local`, and delivers to this host. */
  readonly gateway?: string;
  /** The destination is on the link. */
  readonly isDirect?: true;
  /** Packets are rejected. Such a route has the link 0. */
  readonly isUnreachable?: true;
  /** The lookup continues with the next rule. Such a route has the link 0. */
  readonly isThrow?: true;
  /** The gateway is outside the link's subnets. */
  readonly isOnLink?: true;
  readonly source?: string;
  readonly metric?: number;
  readonly mtuBytes?: number | undefined;
}

/** A policy routing rule that selects a table, as in ip-rule(8). */
export interface RoutingRule {
  readonly isV6: boolean;
  readonly priority: number;
  /** Without a table, the rule drops the packets. */
  readonly table?: number;
  /** Has the protocol `kernel`, the only one whose foreign rules systemd-networkd keeps. */
  readonly isOwn?: true;
  /** An address, or a prefix with its length. */
  readonly from?: string;
  /** The address has its prefix length. */
  readonly to?: string;
  readonly inputLink?: string;
  readonly outputLink?: string;
  /** Bits that are set in the packet's mark. */
  readonly markBits?: number;
  readonly isUnmarked?: boolean;
  readonly udpSourcePorts?: readonly [first: number, last: number];
  readonly suppressPrefixLength?: number;
  /** Routes through links of this group are ignored. */
  readonly suppressLinkGroup?: number;
  /** A listed rule is inverted, or has a selector that `listRules` does not decode. */
  readonly hasOtherSelectors?: true;
}

const addressBytes = (address: string) => encodeAddress(address).bytes;

/** `struct rtmsg` and attributes. */
function encodeRoute(route: KernelRoute): Buffer[] {
  const [address = '', prefix] = route.destination.split('/');
  const { family, bytes } = encodeAddress(address);
  const scope = route.isDirect ? RT_SCOPE.LINK : RT_SCOPE.UNIVERSE;
  const type =
    (route.isUnreachable && RTN.UNREACHABLE) ?? (route.isThrow && RTN.THROW) ?? RTN.UNICAST;
  const isLocal = route.gateway === undefined && !route.isDirect && type === RTN.UNICAST;
  const kind = isLocal ? [RT_SCOPE.HOST, RTN.LOCAL] : [scope, type];
  return [
    u8(family, Number(prefix), 0, 0, 0, RTPROT_BOOT, ...kind),
    u32(route.isOnLink ? RTNH_F_ONLINK : 0),
    attribute(RTA.DST, bytes),
    attribute(RTA.TABLE, u32(route.table)),
    attribute(RTA.OIF, u32(route.link)),
    ...optional(RTA.GATEWAY, route.gateway, addressBytes),
    ...optional(RTA.PREFSRC, route.source, addressBytes),
    ...optional(RTA.PRIORITY, route.metric, u32),
    ...optional(RTA.METRICS, route.mtuBytes, (bytes) => attribute(RTAX_MTU, u32(bytes))),
  ];
}

/** `struct fib_rule_hdr` and attributes. */
function encodeRule(rule: RoutingRule): Buffer[] {
  const [from, fromBits = from ? addressBytes(from).length * 8 : 0] = rule.from?.split('/') ?? [];
  const [to, toBits = 0] = rule.to?.split('/') ?? [];
  const action = rule.table === undefined ? FR_ACT.BLACKHOLE : FR_ACT.TO_TBL;
  return [
    u8(rule.isV6 ? AF.INET6 : AF.INET, Number(toBits), Number(fromBits), 0, 0, 0, 0, action),
    u32(0),
    attribute(FRA.PRIORITY, u32(rule.priority)),
    ...optional(FRA.TABLE, rule.table, u32),
    ...optional(FRA.PROTOCOL, rule.isOwn, () => u8(RTPROT_KERNEL)),
    ...optional(FRA.SRC, from, addressBytes),
    ...optional(FRA.DST, to, addressBytes),
    ...optional(FRA.FWMARK, rule.markBits, u32),
    ...optional(FRA.FWMASK, rule.isUnmarked ? -1 : rule.markBits, u32),
    ...optional(FRA.SUPPRESS_IFGROUP, rule.suppressLinkGroup, u32),
    ...optional(FRA.IIFNAME, rule.inputLink, netlinkText),
    ...optional(FRA.OIFNAME, rule.outputLink, netlinkText),
    ...optional(FRA.SUPPRESS_PREFIXLEN, rule.suppressPrefixLength, u32),
    ...optional(FRA.IP_PROTO, rule.udpSourcePorts, () => u8(IPPROTO_UDP)),
    ...optional(FRA.SPORT_RANGE, rule.udpSourcePorts, ([first, last]) =>
      u32(last * 0x1_0000 + first),
    ),
  ];
}

/** Adds or replaces a route. */
export function setRoute(netlink: Netlink, route: KernelRoute): Promise<void> {
  return netlink.upsert(`add route ${route.destination}`, RTM.NEWROUTE, encodeRoute(route));
}

/** As `setRoute`, but blocks this thread while the kernel's routing lock is held. */
export function setRouteSync(netlink: Netlink, route: KernelRoute): void {
  netlink.query({
    what: `add route ${route.destination}`,
    type: RTM.NEWROUTE,
    flags: NLM_F_CREATE | NLM_F_REPLACE,
    parts: encodeRoute(route),
  });
}

export function removeRoute(netlink: Netlink, route: KernelRoute): Promise<void> {
  return netlink.change(`delete route ${route.destination}`, RTM.DELROUTE, encodeRoute(route));
}

export interface RouteEntry {
  /** The address has its prefix length. */
  readonly destination: string;
  readonly table: number | undefined;
  readonly metric: number;
  readonly hops: readonly NextHop[];
}

/** @param filter Attributes by which the kernel selects routes, after `filterDumps`. */
export async function listRouteEntries(
  netlink: Netlink,
  isV6: boolean,
  filter: readonly Buffer[] = [],
): Promise<RouteEntry[]> {
  const parts = [u32(isV6 ? AF.INET6 : AF.INET, 0, 0), ...filter];
  // ENOENT: the table does not exist.
  const bodies = await netlink.dump('list routes', RTM.GETROUTE, parts).catch(ignoring('ENOENT'));
  return bodies.map((body) => {
    const values = decodeAttributes(body, HEADER_BYTES);
    const [link, gateway] = [values.get(RTA.OIF)?.readUInt32LE(), values.get(RTA.GATEWAY)];
    return {
      destination: `${decodeAddress(values.get(RTA.DST) ?? Buffer.alloc(isV6 ? 16 : 4))}/${body[1]}`,
      table: values.get(RTA.TABLE)?.readUInt32LE(),
      metric: values.get(RTA.PRIORITY)?.readUInt32LE() ?? 0,
      hops:
        link === undefined
          ? decodeHops(values.get(RTA.MULTIPATH))
          : [{ link, gateway: gateway && decodeAddress(gateway) }],
    };
  });
}

/** Returns the destinations in one table; with `link`, of the routes through it. */
export async function listTable(
  netlink: Netlink,
  isV6: boolean,
  table: number,
  link?: number,
): Promise<string[]> {
  return (await listTableEntries(netlink, isV6, table, link)).map(({ destination }) => destination);
}

export async function listTableEntries(
  netlink: Netlink,
  isV6: boolean,
  table: number,
  link?: number,
): Promise<RouteEntry[]> {
  const filter = [attribute(RTA.TABLE, u32(table)), ...optional(RTA.OIF, link, u32)];
  return (await listRouteEntries(netlink, isV6, filter)).filter(
    (one) => one.table === table && (link === undefined || one.hops[0]?.link === link),
  );
}

export async function hasRoute(netlink: Netlink, route: KernelRoute): Promise<boolean> {
  const { destination, table, link, gateway } = route;
  return (
    await listTableEntries(netlink, destination.includes(':'), table, link || undefined)
  ).some(
    (one) =>
      one.destination === destination &&
      (one.hops[0]?.link ?? 0) === link &&
      one.hops[0]?.gateway === gateway,
  );
}

/** Returns the rules of both families, with only the selectors that Shoal's rules on the host use. */
export async function listRules(netlink: Netlink): Promise<RoutingRule[]> {
  const bodies = await netlink.dump('list rules', RTM.GETRULE, [u32(0, 0, 0)]);
  return bodies.flatMap((body) => {
    const values = decodeAttributes(body, HEADER_BYTES);
    const [family, toBits, fromBits, tos, , , , action] = body;
    if (family !== AF.INET && family !== AF.INET6) return [];
    const [from, to] = [values.get(FRA.SRC), values.get(FRA.DST)];
    const suppressed = values.get(FRA.SUPPRESS_PREFIXLEN)?.readInt32LE() ?? NOT_SUPPRESSED;
    const isInverted = (body.readUInt32LE(8) & FIB_RULE_INVERT) !== 0;
    const hasOthers = isInverted || tos !== 0 || OTHER_SELECTORS.some((type) => values.has(type));
    return {
      isV6: family === AF.INET6,
      priority: values.get(FRA.PRIORITY)?.readUInt32LE() ?? 0,
      inputLink: readNetlinkText(values.get(FRA.IIFNAME)),
      ...(values.has(FRA.OIFNAME) && { outputLink: readNetlinkText(values.get(FRA.OIFNAME)) }),
      isUnmarked: values.has(FRA.FWMASK) && !values.has(FRA.FWMARK),
      ...(values.get(FRA.PROTOCOL)?.[0] === RTPROT_KERNEL && { isOwn: true as const }),
      markBits: values.get(FRA.FWMARK)?.readUInt32LE() ?? 0,
      ...(from && {
        from: decodeAddress(from) + (fromBits === from.length * 8 ? '' : `/${fromBits}`),
      }),
      ...(suppressed !== NOT_SUPPRESSED && { suppressPrefixLength: suppressed }),
      ...(hasOthers && { hasOtherSelectors: true as const }),
      ...(to && { to: `${decodeAddress(to)}/${toBits}` }),
      ...(action === FR_ACT.TO_TBL && { table: values.get(FRA.TABLE)?.readUInt32LE() ?? 0 }),
    };
  });
}

/** Adds a rule unless it exists. */
export async function addRule(netlink: Netlink, rule: RoutingRule): Promise<void> {
  await netlink
    .create(`add rule ${rule.priority}`, RTM.NEWRULE, encodeRule(rule))
    .catch(ignoring('EEXIST'));
}

export function removeRule(netlink: Netlink, rule: RoutingRule): Promise<void> {
  return netlink.change(`delete rule ${rule.priority}`, RTM.DELRULE, encodeRule(rule));
}

/** Adds or replaces a permanent neighbour entry. */
export function setNeighbor(netlink: Netlink, link: number, address: string, mac: string) {
  const parts = [...encodeNeighbor(link, address), attribute(NDA.LLADDR, macBytes(mac))];
  return netlink.upsert(`add neighbour ${address}`, RTM.NEWNEIGH, parts);
}

export function removeNeighbor(netlink: Netlink, link: number, address: string): Promise<void> {
  return netlink.change(`delete neighbour ${address}`, RTM.DELNEIGH, encodeNeighbor(link, address));
}

/** Returns whether the entry of `setNeighbor` exists. */
export async function hasNeighbor(
  netlink: Netlink,
  link: number,
  address: string,
  mac: string,
): Promise<boolean> {
  const { family, bytes } = encodeAddress(address);
  const parts = [u32(family, 0, 0), attribute(NDA.IFINDEX, u32(link))];
  const bodies = await netlink.dump('list neighbours', RTM.GETNEIGH, parts);
  return bodies.some((body) => {
    const values = decodeAttributes(body, HEADER_BYTES);
    return (
      body.readUInt16LE(8) === NUD_PERMANENT &&
      values.get(NDA.DST)?.equals(bytes) &&
      values.get(NDA.LLADDR)?.equals(macBytes(mac))
    );
  });
}

function encodeNeighbor(link: number, address: string): Buffer[] {
  const { family, bytes } = encodeAddress(address);
  return [u32(family, link, NUD_PERMANENT), attribute(NDA.DST, bytes)];
}
