/**
 * Judges where a gateway's host sends a route's packets.
 *
 * A lookup cannot tell a LAN behind the default gateway from one whose cable was pulled: both take the default route. So a
 * subnet is *pinned* once the host has reached it through a link of its own, a LAN or a VPN. If a pinned subnet falls back
 * to a default route, it is *lost*, and its packets are rejected.
 */
import ipaddr from 'ipaddr.js';
import { isInSubnet, isPublicAddress, withoutPrefix } from '../../../base/ip-address.ts';
import { isPrefixWithin } from '../../../model/network-route-syntax.ts';
import { isDefaultPrefix } from './hidden-subnets.ts';
import { familyOf, longestFirst, prefixBits } from './rows.ts';

/** With more host routes than this inside a prefix, only the prefix as a whole is rated, and nothing is pinned. */
const INNER_ROUTES_MAX = 64;
/** These links come and go with containers and guests. */
const TRANSIENT_LINK = /^(docker|br-[0-9a-f]{12}$|podman|cni|virbr|lx[cd]br|veth|shoal-)/;

/** The host's route for a packet from the router namespace. */
export interface Exit {
  readonly links: readonly string[];
  readonly gateway: string | undefined;
  readonly isDefault: boolean;
  readonly isTunnel: boolean;
  readonly hasCarrier: boolean;
}

/** The host's routing, for one address family. */
export interface HostRouting {
  /** The destinations of its routes, in any table. */
  readonly destinations: readonly string[];
  /** The links of all its default routes, including backups. */
  readonly uplinks: readonly string[];
  readonly defaultExit: Exit | undefined;
  isLocal(address: string): boolean;
  lookUp(address: string): Exit | undefined;
}

/** Maps each pinned subnet of a route to the name of its link. */
export type Pins = Readonly<Record<string, string>>;

/** Lets the kernel stop a subnet's packets at the moment of its loss, before the next lookup finds out. */
export interface ExitGuard {
  readonly prefix: string;
  readonly forbiddenLinks: readonly string[];
  /** Its packets must not go to a router. */
  readonly isOnLink: boolean;
  readonly isLost: boolean;
}

export interface ExitRating {
  readonly state: 'ready' | 'indirect' | 'no_route';
  readonly error?: string;
  readonly pins: Pins;
  /** One for the prefix, and one for each host route inside it. The longest match applies. */
  readonly guards: readonly ExitGuard[];
}

/** @param holes The network's narrower routes, which are rated separately. */
export function rateExits(
  prefix: string,
  holes: readonly string[],
  host: HostRouting,
  before: Pins,
): ExitRating {
  if (isDefaultPrefix(prefix)) {
    const state = host.defaultExit?.hasCarrier ? 'ready' : 'no_route';
    return { state, pins: {}, guards: [] };
  }
  const inner = new Set([...host.destinations, ...Object.keys(before)])
    .values()
    .filter(
      (one) =>
        one !== prefix &&
        isPrefixWithin(one, prefix) &&
        !holes.some((hole) => isPrefixWithin(one, hole)),
    )
    .toArray();
  const isSimple = inner.length <= INNER_ROUTES_MAX;
  const subnets = isSimple ? [prefix, ...inner.sort()] : [prefix];
  const parts = subnets
    .flatMap((subnet) => {
      const narrower = [...subnets, ...holes].filter((one) => prefixBits(one) > prefixBits(subnet));
      const sample = sampleAddresses(subnet).find(
        (address) => !narrower.some((one) => isInSubnet(address, one)) && !host.isLocal(address),
      );
      if (sample === undefined) return [];
      const exit = host.lookUp(sample);
      const isDedicated =
        isSimple && exit?.hasCarrier && isPinnable(subnet, subnet === prefix, exit, host);
      const isLost = !isDedicated && subnet in before && (!exit?.hasCarrier || exit.isDefault);
      const pin = isDedicated ? exit.links[0] : undefined;
      return { prefix: subnet, exit, isLost, pin: isLost ? before[subnet] : pin };
    })
    .sort(longestFirst);
  const pins = Object.fromEntries(parts.flatMap((one) => (one.pin ? [[one.prefix, one.pin]] : [])));
  const guards = parts.map(({ prefix, exit, isLost, pin }) => ({
    prefix,
    forbiddenLinks: pin ? host.uplinks.filter((link) => isLost || !exit?.links.includes(link)) : [],
    isOnLink: pin !== undefined && !isLost && exit?.gateway === undefined,
    isLost,
  }));
  const lost = parts.find(({ isLost }) => isLost);
  if (lost !== undefined) {
    const error = `it has lost ${lost.prefix} on ${lost.pin}; if that subnet has moved for good, remove the route and add it again`;
    return { state: 'no_route', error, pins, guards };
  }
  const working = parts.filter(({ exit }) => exit?.hasCarrier);
  if (working.length === 0 && parts.length > 0)
    return {
      state: 'no_route',
      error: 'its host does not forward to the prefix, or that link has no carrier',
      pins,
      guards,
    };
  const exit = working.find((one) => isInSubnet(withoutPrefix(prefix), one.prefix))?.exit;
  return { state: exit && usesUplink(exit, host) ? 'indirect' : 'ready', pins, guards };
}

const usesUplink = ({ isDefault, isTunnel, gateway }: Exit, { defaultExit }: HostRouting) =>
  isDefault ? !isTunnel : gateway !== undefined && gateway === defaultExit?.gateway;

/**
 * Inside a wider prefix, routes that come and go in normal operation pin nothing: those of a routing protocol, of a VPN's
 * clients, and of an uplink's DHCP lease.
 */
function isPinnable(subnet: string, isWhole: boolean, exit: Exit, host: HostRouting): boolean {
  const isOnLink = !exit.isDefault && exit.gateway === undefined;
  if (!isWhole)
    return (
      isOnLink &&
      hostBits(subnet) > 2 &&
      !exit.links.some((link) => TRANSIENT_LINK.test(link) || host.uplinks.includes(link))
    );
  if (isOnLink) return true;
  // The internet may well reach a public prefix.
  if (isPublicAddress(withoutPrefix(subnet))) return false;
  return (
    exit.isTunnel || (!exit.isDefault && !exit.links.some((link) => host.uplinks.includes(link)))
  );
}

const hostBits = (cidr: string) => (familyOf(cidr) === 'ip' ? 32 : 128) - prefixBits(cidr);

/** Returns addresses from both ends of a prefix, because some may be the host's own, or have a narrower route. */
export function sampleAddresses(prefix: string): string[] {
  if (hostBits(prefix) < 2) return [withoutPrefix(prefix)];
  const family = familyOf(prefix) === 'ip' ? ipaddr.IPv4 : ipaddr.IPv6;
  const first = family.networkAddressFromCIDR(prefix).toByteArray();
  const last = family.broadcastAddressFromCIDR(prefix).toByteArray();
  const add = (bytes: number[], offset: number) =>
    ipaddr.fromByteArray(bytes.with(-1, (bytes.at(-1) ?? 0) + offset)).toString();
  return [add(first, 1), add(first, 2), add(last, -1)];
}
