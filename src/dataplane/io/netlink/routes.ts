import { encodeAddress } from './addresses.js';
import {
  AF_INET,
  AF_INET6,
  attribute,
  NLM_F_CREATE,
  NLM_F_EXCL,
  NLM_F_REPLACE,
  text,
  u8,
  u32,
} from './message.js';
import { ignoring, type Netlink } from './socket.js';

// linux/rtnetlink.h, linux/fib_rules.h and linux/neighbour.h
const RTM = { NEWROUTE: 24, DELROUTE: 25, NEWNEIGH: 28, NEWRULE: 32, DELRULE: 33 };
const RTA = { DST: 1, OIF: 4, GATEWAY: 5, PRIORITY: 6, PREFSRC: 7, TABLE: 15 };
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
  IP_PROTO: 22,
  SPORT_RANGE: 23,
};
const NDA = { DST: 1, LLADDR: 2 };
const RTN = { UNICAST: 1, LOCAL: 2 };
const RT_SCOPE = { UNIVERSE: 0, HOST: 254 };
const RTPROT_BOOT = 3;
const RTNH_F_ONLINK = 4;
const FR_ACT_TO_TBL = 1;
const NUD_PERMANENT = 0x80;
const IPPROTO_UDP = 17;
export const MAIN_TABLE = 254;
export const LOCAL_TABLE = 255;

export interface Route {
  /** With prefix length. */
  readonly destination: string;
  readonly table: number;
  /** Index of the link. */
  readonly link: number;
  /** Absent: a `local` route, which delivers to this host. */
  readonly gateway?: string;
  /** The gateway is outside the link's subnets. */
  readonly isOnLink?: true;
  readonly source?: string;
  readonly metric?: number;
}

/** A policy routing rule that selects a table, as in ip-rule(8). */
export interface Rule {
  readonly isV6: boolean;
  readonly priority: number;
  readonly table: number;
  /** One address. */
  readonly from?: string;
  /** With prefix length. */
  readonly to?: string;
  readonly inputLink?: string;
  /** Bits that are set in the packet's mark. */
  readonly markBits?: number;
  readonly udpSourcePorts?: readonly [first: number, last: number];
  readonly suppressPrefixLength?: number;
  /** Routes through links of this group are ignored. */
  readonly suppressLinkGroup?: number;
}

const addressBytes = (address: string) => encodeAddress(address).bytes;

function optional<Value>(
  type: number,
  value: Value | undefined,
  encode: (value: Value) => Buffer,
): Buffer[] {
  return value === undefined ? [] : [attribute(type, encode(value))];
}

/** `struct rtmsg` and attributes. */
function encodeRoute(route: Route): Buffer[] {
  const [address = '', prefix] = route.destination.split('/');
  const { family, bytes } = encodeAddress(address);
  const kind =
    route.gateway === undefined ? [RT_SCOPE.HOST, RTN.LOCAL] : [RT_SCOPE.UNIVERSE, RTN.UNICAST];
  return [
    u8(family, Number(prefix), 0, 0, 0, RTPROT_BOOT, ...kind),
    u32(route.isOnLink ? RTNH_F_ONLINK : 0),
    attribute(RTA.DST, bytes),
    attribute(RTA.TABLE, u32(route.table)),
    attribute(RTA.OIF, u32(route.link)),
    ...optional(RTA.GATEWAY, route.gateway, addressBytes),
    ...optional(RTA.PREFSRC, route.source, addressBytes),
    ...optional(RTA.PRIORITY, route.metric, u32),
  ];
}

/** `struct fib_rule_hdr` and attributes. */
function encodeRule(rule: Rule): Buffer[] {
  const sourceBits = rule.from === undefined ? 0 : addressBytes(rule.from).length * 8;
  const [to, toBits = 0] = rule.to?.split('/') ?? [];
  return [
    u8(rule.isV6 ? AF_INET6 : AF_INET, Number(toBits), sourceBits, 0, 0, 0, 0, FR_ACT_TO_TBL),
    u32(0),
    attribute(FRA.PRIORITY, u32(rule.priority)),
    attribute(FRA.TABLE, u32(rule.table)),
    ...optional(FRA.SRC, rule.from, addressBytes),
    ...optional(FRA.DST, to, addressBytes),
    ...optional(FRA.FWMARK, rule.markBits, u32),
    ...optional(FRA.FWMASK, rule.markBits, u32),
    ...optional(FRA.SUPPRESS_IFGROUP, rule.suppressLinkGroup, u32),
    ...optional(FRA.IIFNAME, rule.inputLink, text),
    ...optional(FRA.SUPPRESS_PREFIXLEN, rule.suppressPrefixLength, u32),
    ...optional(FRA.IP_PROTO, rule.udpSourcePorts, () => u8(IPPROTO_UDP)),
    ...optional(FRA.SPORT_RANGE, rule.udpSourcePorts, ([first, last]) =>
      u32(last * 0x1_0000 + first),
    ),
  ];
}

/** Adds or replaces a route. */
export async function setRoute(netlink: Netlink, route: Route): Promise<void> {
  await netlink.request({
    what: `add route ${route.destination}`,
    type: RTM.NEWROUTE,
    flags: NLM_F_CREATE | NLM_F_REPLACE,
    parts: encodeRoute(route),
  });
}

export async function removeRoute(netlink: Netlink, route: Route): Promise<void> {
  await netlink.request({
    what: `delete route ${route.destination}`,
    type: RTM.DELROUTE,
    parts: encodeRoute(route),
  });
}

/** Adds a rule unless it exists. */
export async function addRule(netlink: Netlink, rule: Rule): Promise<void> {
  await netlink
    .request({
      what: `add rule ${rule.priority}`,
      type: RTM.NEWRULE,
      flags: NLM_F_CREATE | NLM_F_EXCL,
      parts: encodeRule(rule),
    })
    .catch(ignoring('EEXIST'));
}

export async function removeRule(netlink: Netlink, rule: Rule): Promise<void> {
  await netlink.request({
    what: `delete rule ${rule.priority}`,
    type: RTM.DELRULE,
    parts: encodeRule(rule),
  });
}

/** Adds or replaces a permanent neighbour entry. */
export async function setNeighbor(
  netlink: Netlink,
  link: number,
  address: string,
  mac: string,
): Promise<void> {
  const { family, bytes } = encodeAddress(address);
  const macBytes = Buffer.from(mac.replaceAll(':', ''), 'hex');
  await netlink.request({
    what: `add neighbour ${address}`,
    type: RTM.NEWNEIGH,
    flags: NLM_F_CREATE | NLM_F_REPLACE,
    parts: [
      u32(family, link, NUD_PERMANENT),
      attribute(NDA.DST, bytes),
      attribute(NDA.LLADDR, macBytes),
    ],
  });
}
