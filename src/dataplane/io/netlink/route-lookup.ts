import { isErrno } from '../sys.ts';
import { decodeAddress, encodeAddress } from './addresses.ts';
import { attribute, decodeAttributes, optional, RTM, u8, u32 } from './message.ts';
import { ignoring, type Netlink } from './socket.ts';

// linux/rtnetlink.h
const RTMSG_BYTES = 12;
const RTMSG_TYPE_OFFSET = 7;
const RTN_UNICAST = 1;
const RTN_LOCAL = 2;
const RTM_F_LOOKUP_TABLE = 0x1000;
const RTM_F_FIB_MATCH = 0x2000;
const RTA = {
  DST: 1,
  SRC: 2,
  IIF: 3,
  OIF: 4,
  GATEWAY: 5,
  PREFSRC: 7,
  METRICS: 8,
  MULTIPATH: 9,
  TABLE: 15,
  VIA: 18,
  ENCAP: 22,
};
const RTAX_MTU = 2;
const RTNEXTHOP_BYTES = 8;
/** EINVAL and EACCES: blackhole and prohibit routes. ENOTSUP: no IPv6. EXDEV: the reverse path filter. */
const NO_ROUTE = [
  'ENETUNREACH',
  'EHOSTUNREACH',
  'EINVAL',
  'EACCES',
  'ENOTSUP',
  'EOPNOTSUPP',
  'EXDEV',
];

export interface FoundRoute {
  /** Indexes of the outgoing links; several for a multipath route. */
  readonly links: readonly number[];
  readonly source: Buffer | undefined;
  /** `undefined` for several next hops, one of another family, or a route that encapsulates. */
  readonly nextHop: Buffer | undefined;
  /** `undefined`: that of the link. */
  readonly mtuBytes: number | undefined;
}

/** Addresses that stand for the internet in lookups, because no network uses them (RFC 7526, RFC 9637). */
export const INTERNET = { ipv4: '192.88.99.200', ipv6: '3fff::1' };

function routeRequest(address: string, flags: number, source: string | undefined) {
  const { family, bytes } = encodeAddress(address);
  const bits = bytes.length * 8;
  const parts = [u8(family, bits, source ? bits : 0, 0), u32(0, flags), attribute(RTA.DST, bytes)];
  if (source) parts.push(attribute(RTA.SRC, encodeAddress(source).bytes));
  return { what: `find a route to ${address}`, type: RTM.GETROUTE, parts };
}

/** Looks up a route as `ip route get` does. Returns `undefined` if the address is unreachable. */
function queryRoute(
  netlink: Netlink,
  address: string,
  flags = 0,
  source?: string,
  inputLink?: number,
): Buffer | undefined {
  const request = routeRequest(address, flags, source);
  request.parts.push(...optional(RTA.IIF, inputLink, u32));
  try {
    return netlink.query(request)[0];
  } catch (error) {
    return ignoring(...NO_ROUTE)(error)[0];
  }
}

export function isLocalAddress(netlink: Netlink, address: string): boolean {
  return queryRoute(netlink, address)?.[RTMSG_TYPE_OFFSET] === RTN_LOCAL;
}

/**
 * @param source An address of this host, which routing rules may match. Default: the route chooses it.
 * @returns `undefined` if the address is unreachable or belongs to this host.
 */
export function findRoute(
  netlink: Netlink,
  address: string,
  source?: string,
): FoundRoute | undefined {
  const body = queryRoute(netlink, address, 0, source);
  const chosen = decodeAttributes(body, RTMSG_BYTES);
  const link = chosen.get(RTA.OIF)?.readUInt32LE();
  if (body?.[RTMSG_TYPE_OFFSET] !== RTN_UNICAST || link === undefined) return undefined;
  const entry = decodeAttributes(
    queryRoute(netlink, address, RTM_F_FIB_MATCH, source),
    RTMSG_BYTES,
  );
  const isPlain = ![RTA.MULTIPATH, RTA.VIA, RTA.ENCAP].some((type) => entry.has(type));
  return {
    links: [...new Set([link, ...decodeHops(entry.get(RTA.MULTIPATH)).map((hop) => hop.link)])],
    source: source ? encodeAddress(source).bytes : chosen.get(RTA.PREFSRC),
    nextHop: isPlain ? (chosen.get(RTA.GATEWAY) ?? encodeAddress(address).bytes) : undefined,
    mtuBytes: decodeAttributes(chosen.get(RTA.METRICS)).get(RTAX_MTU)?.readUInt32LE(),
  };
}

export interface MatchedRoute {
  readonly link: number | undefined;
  readonly source: Buffer | undefined;
  readonly prefixLength: number;
  readonly hasGateway: boolean;
  readonly gateway: string | undefined;
  readonly table: number | undefined;
  /** `undefined`: that of the link. */
  readonly mtuBytes: number | undefined;
}

/**
 * Returns the routing table's entry for an address, or `forbidden` if that is a blackhole or prohibit route.
 *
 * @param link Looks up the route of a socket that is bound to this link.
 */
export function matchRoute(
  netlink: Netlink,
  address: string,
  link?: number,
  source?: string,
): MatchedRoute | 'forbidden' | undefined {
  const query = (flags: number) => {
    const request = routeRequest(address, flags, source);
    return netlink.query({
      ...request,
      parts: [...request.parts, ...optional(RTA.OIF, link, u32)],
    });
  };
  try {
    // Only the first query fails for a bound socket without a route: IPv4 otherwise assumes a neighbour.
    const [body] = query(RTM_F_FIB_MATCH | RTM_F_LOOKUP_TABLE);
    const entry = decodeAttributes(body, RTMSG_BYTES);
    const chosen = decodeAttributes(query(0)[0], RTMSG_BYTES);
    const gateway = chosen.get(RTA.GATEWAY);
    return {
      link: chosen.get(RTA.OIF)?.readUInt32LE(),
      source: chosen.get(RTA.PREFSRC),
      prefixLength: body?.[1] ?? 0,
      hasGateway: gateway !== undefined,
      gateway: gateway && decodeAddress(gateway),
      table: entry.get(RTA.TABLE)?.readUInt32LE(),
      mtuBytes: decodeAttributes(entry.get(RTA.METRICS)).get(RTAX_MTU)?.readUInt32LE(),
    };
  } catch (error) {
    if (isErrno(error, 'EINVAL', 'EACCES')) return 'forbidden';
    if (isErrno(error, ...NO_ROUTE)) return undefined;
    throw error;
  }
}

/** Finds the route to the internet, through any policy routing. */
export const findDefaultRoute = (netlink: Netlink, isV6: boolean) =>
  findRoute(netlink, isV6 ? INTERNET.ipv6 : INTERNET.ipv4);

/**
 * Returns the routing table entry that a forwarded packet would match. Rules can route it differently from the host's own
 * packets, by its source or its input link.
 */
export function findForwardingRoute(
  netlink: Netlink,
  address: string,
  source: string,
  inputLink: number,
): { readonly prefixBits: number; readonly hops: readonly NextHop[] } | undefined {
  const body = queryRoute(netlink, address, RTM_F_FIB_MATCH, source, inputLink);
  if (body?.[RTMSG_TYPE_OFFSET] !== RTN_UNICAST) return undefined;
  const entry = decodeAttributes(body, RTMSG_BYTES);
  const prefixBits = body.readUInt8(1);
  if (entry.has(RTA.MULTIPATH)) return { prefixBits, hops: decodeHops(entry.get(RTA.MULTIPATH)) };
  // An entry that refers to a next hop object may omit the hop.
  const hop = entry.has(RTA.OIF)
    ? entry
    : decodeAttributes(queryRoute(netlink, address, 0, source, inputLink), RTMSG_BYTES);
  // RTA_VIA has a gateway of the other family, after two bytes for that family.
  const gateway = hop.get(RTA.GATEWAY) ?? hop.get(RTA.VIA)?.subarray(2);
  const link = hop.get(RTA.OIF)?.readUInt32LE() ?? 0;
  return { prefixBits, hops: [{ link, gateway: gateway && decodeAddress(gateway) }] };
}

export interface NextHop {
  readonly link: number;
  readonly gateway: string | undefined;
}

/** @param hops A list of `struct rtnexthop`, each followed by its attributes. */
export function decodeHops(hops: Buffer = Buffer.alloc(0)): NextHop[] {
  const decoded: NextHop[] = [];
  for (let at = 0; at + RTNEXTHOP_BYTES <= hops.length;) {
    const hop = hops.subarray(at, at + Math.max(hops.readUInt16LE(at), RTNEXTHOP_BYTES));
    const gateway = decodeAttributes(hop, RTNEXTHOP_BYTES).get(RTA.GATEWAY);
    decoded.push({ link: hop.readUInt32LE(4), gateway: gateway && decodeAddress(gateway) });
    at += hop.length;
  }
  return decoded;
}
