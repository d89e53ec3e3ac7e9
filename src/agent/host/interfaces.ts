import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import ipaddr from 'ipaddr.js';
import { isDescriptorShortage } from '../../base/io/descriptor-shortage.ts';
import { isInSubnet } from '../../base/ip-address.ts';
import { EGRESS_BRIDGE, INGRESS_IFNAME } from '../../dataplane/host/index.ts';
import { findRoute, Netlink, queryAddresses, queryLink } from '../../dataplane/io/index.ts';
import type { HostAddress } from './addresses.ts';

const isAgentLink = (name: string) => name === EGRESS_BRIDGE || name === INGRESS_IFNAME;

/**
 * Addresses of this host (the agent's network namespace), without those of interfaces that the agent made:
 * other hosts cannot reach them. Such interfaces may be left over from an agent that was killed. Floating addresses
 * are left out too, because they move to other hosts.
 */
export function hostAddresses(interfaces = listInterfaces()): readonly HostAddress[] {
  const usable = Object.entries(interfaces).filter(([name]) => !isAgentLink(name));
  // Only an address without a subnet can be floating, and most hosts have none.
  const mayFloat = usable.some(([, addresses = []]) =>
    addresses.some(({ address, cidr }) => address !== '::1' && /\/(32|128)$/.test(cidr ?? '')),
  );
  const floating = mayFloat ? floatingAddresses() : [];
  return usable.flatMap(([interfaceName, addresses]) =>
    (addresses ?? [])
      .filter(({ address }) => !floating.includes(address))
      .map(({ address, family, internal, cidr }) => ({
        interfaceName,
        address,
        family,
        loopback: internal,
        ...(cidr !== null && { cidr }),
      })),
  );
}

function floatingAddresses(): string[] {
  using netlink = new Netlink();
  return queryAddresses(netlink).flatMap(({ address, isFloating }) => (isFloating ? address : []));
}

/** The addresses that this host can send VXLAN datagrams from. */
export function ownAddresses(): readonly string[] {
  return hostAddresses()
    .map(({ address }) => address)
    .filter((address) => !address.startsWith('fe80:'));
}

/** Tunnels have no hardware address. */
const NO_MAC = '00:00:00:00:00:00';

/**
 * @param interfaces Default: all.
 * @returns A test whether an address is in one of the present subnets of this host.
 */
export function onLinkTest(interfaces?: readonly string[]): (address: string) => boolean {
  const subnets = Object.entries(networkInterfaces())
    .flatMap(([name, addresses = []]) => (interfaces?.includes(name) === false ? [] : addresses))
    .flatMap(({ cidr }) => (cidr === null ? [] : [ipaddr.parseCIDR(cidr)]));
  return (address) =>
    ipaddr.isValid(address) && ipaddr.subnetMatch(ipaddr.parse(address), { subnets }) === 'subnets';
}

/** @returns A function that gives the broadcast address of this host's IPv4 subnet in which an address lies. */
export function broadcastFinder(): (address: string) => string | undefined {
  const subnets = Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .flatMap(({ family, mac, cidr }) => (family === 'IPv4' && mac !== NO_MAC && cidr) || []);
  return (address) => {
    const subnet = subnets.find((one) => isInSubnet(address, one));
    return subnet && ipaddr.IPv4.broadcastAddressFromCIDR(subnet).toString();
  };
}

const UNDERLAY_MTU_DEFAULT = 1500;

/** No host has these addresses (RFC 5737, RFC 3849), so their route is the default one. */
const ELSEWHERE = { ipv4: '203.0.113.255', ipv6: '2001:db8:ffff::ffff' };

/**
 * Returns the MTU of the interface with this address; 1500 if unknown.
 *
 * Two kinds of address are on no uplink: that of a routed fabric, which is on `lo`, and that of a 1:1 NAT, which the
 * host does not have. The result is then the smallest MTU of the links that lead to the peers, or that of the default
 * route's link. Behind NAT it is at most 1500, because a cloud's jumbo frames do not pass its internet gateway.
 */
export function underlayMtuBytes(address: string, peers: readonly string[]): number {
  if (isIP(address) === 0) return UNDERLAY_MTU_DEFAULT;
  const own = hostAddresses().find((a) => a.address === address);
  const parsed = ipaddr.parse(address);
  using netlink = new Netlink();
  const ofLink = (id: string | number) => {
    const link = queryLink(netlink, id);
    // The private address of a peer behind another NAT may lie in one of Shoal's own subnets.
    return link === undefined || isAgentLink(link.name) ? [] : link.mtuBytes;
  };
  const ofRoute = (peer: string) => {
    const isRoutable = peer !== address && isIP(peer) === isIP(address);
    return (isRoutable && findRoute(netlink, peer, own?.address)?.links.flatMap(ofLink)) || [];
  };
  const smallest = (mtus: readonly number[]) => (mtus.length > 0 ? Math.min(...mtus) : undefined);
  const ofRoutes = () =>
    smallest(peers.flatMap(ofRoute)) ??
    smallest(ofRoute(ELSEWHERE[parsed.kind()])) ??
    UNDERLAY_MTU_DEFAULT;
  if (own === undefined) return Math.min(ofRoutes(), UNDERLAY_MTU_DEFAULT);
  if (own.loopback && parsed.range() !== 'loopback') return ofRoutes();
  // An address with a label is listed under `eth0:label`.
  const link = queryLink(netlink, own.interfaceName.replace(/:.*/, ''));
  return link?.mtuBytes ?? UNDERLAY_MTU_DEFAULT;
}

/** Returns the interfaces by which packets from `source` leave for the peers and the internet. Empty without peers. */
export function interfacesToward(peers: readonly string[], source: string): string[] {
  const others = peers.filter((peer) => peer !== source && isIP(peer) === isIP(source));
  if (others.length === 0) return [];
  using netlink = new Netlink();
  const links = [...others, ELSEWHERE[ipaddr.parse(source).kind()]].map(
    // An unreachable peer counts as an interface of its own.
    (peer) => findRoute(netlink, peer, source)?.links ?? [0],
  );
  return new Set(links.flat())
    .values()
    .map((index) => (index === 0 ? '' : (queryLink(netlink, index)?.name ?? '')))
    .filter((name) => !isAgentLink(name))
    .toArray();
}

let lastListed: ReturnType<typeof networkInterfaces> | undefined;

/** Listing needs a socket. Without a free file descriptor the last list stands, so that periodic work goes on. */
function listInterfaces(): ReturnType<typeof networkInterfaces> {
  try {
    lastListed = networkInterfaces();
  } catch (error) {
    if (lastListed === undefined || !isDescriptorShortage(error)) throw error;
  }
  return lastListed;
}
