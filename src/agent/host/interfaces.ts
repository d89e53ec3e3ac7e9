import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import ipaddr from 'ipaddr.js';
import { EGRESS_BRIDGE } from '../../dataplane/host/index.js';
import { findRoute, Netlink, queryAddresses, queryLink } from '../../dataplane/io/index.js';
import type { HostAddress } from './addresses.js';

/** The host's own interface in the ingress network. */
export const INGRESS_IFNAME = 'shoal-ingress';

/**
 * Addresses of this host (the agent's network namespace), without those of interfaces that the agent made:
 * other hosts cannot reach them. Such interfaces may be left over from an agent that was killed. Floating addresses
 * are left out too, because they move to other hosts.
 */
export function hostAddresses(interfaces = networkInterfaces()): readonly HostAddress[] {
  const usable = Object.entries(interfaces).filter(
    ([name]) => name !== EGRESS_BRIDGE && name !== INGRESS_IFNAME,
  );
  // Only an address without a subnet can be floating, and most hosts have none.
  const mayFloat = usable.some(([, addresses = []]) =>
    addresses.some(({ address, cidr }) => address !== '::1' && /\/(32|128)$/.test(cidr ?? '')),
  );
  const floating = mayFloat ? floatingAddresses() : [];
  return usable.flatMap(([interfaceName, addresses]) =>
    (addresses ?? [])
      .filter(({ address }) => !floating.includes(address))
      .map(({ address, family, internal }) => ({
        interfaceName,
        address,
        family,
        loopback: internal,
      })),
  );
}

function floatingAddresses(): string[] {
  const netlink = new Netlink();
  try {
    return queryAddresses(netlink).flatMap(({ address, isFloating }) =>
      isFloating ? address : [],
    );
  } finally {
    netlink.close();
  }
}

/** The addresses that this host can send VXLAN datagrams from. */
export function ownAddresses(): readonly string[] {
  return hostAddresses()
    .map(({ address }) => address)
    .filter((address) => !address.startsWith('fe80:'));
}

/** @returns A test whether an address is in one of the present subnets of this host. */
export function onLinkTest(): (address: string) => boolean {
  const subnets = Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .flatMap(({ cidr }) => (cidr === null ? [] : [ipaddr.parseCIDR(cidr)]));
  return (address) =>
    ipaddr.isValid(address) && ipaddr.subnetMatch(ipaddr.parse(address), { subnets }) === 'subnets';
}

const UNDERLAY_MTU_DEFAULT = 1500;

/** No host has these addresses (RFC 5737, RFC 3849), so their route is the default one. */
const ELSEWHERE = { ipv4: '203.0.113.255', ipv6: '2001:db8:ffff::ffff' };

/**
 * MTU of the interface with this address; 1500 if unknown. In a routed fabric the address is on `lo`, which carries no
 * packet to another host. The result is then the smallest MTU of the routes to the peers, or that of the default route.
 */
export function underlayMtuBytes(address: string, peers: readonly string[]): number {
  const own = hostAddresses().find((a) => a.address === address);
  if (own === undefined) return UNDERLAY_MTU_DEFAULT;
  const netlink = new Netlink();
  const ofLink = (link: string | number) => queryLink(netlink, link)?.mtuBytes ?? [];
  const ofRoute = (peer: string) => {
    const isSameFamily = isIP(peer) === isIP(address);
    return (isSameFamily && findRoute(netlink, peer, address)?.links.flatMap(ofLink)) || [];
  };
  const smallest = (mtus: readonly number[]) => (mtus.length > 0 ? Math.min(...mtus) : undefined);
  try {
    const parsed = ipaddr.parse(address);
    const mtuBytes =
      own.loopback && parsed.range() !== 'loopback'
        ? (smallest(peers.flatMap(ofRoute)) ?? smallest(ofRoute(ELSEWHERE[parsed.kind()])))
        : // An address with a label is listed under `eth0:label`.
          smallest([own.interfaceName.replace(/:.*/, '')].flatMap(ofLink));
    return mtuBytes ?? UNDERLAY_MTU_DEFAULT;
  } finally {
    netlink.close();
  }
}
