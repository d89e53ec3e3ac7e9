/** Decides on which link of this host a floating address belongs. */
import ipaddr from 'ipaddr.js';
import type { AddressMode } from '../../../model/floating-addresses.ts';

export interface HostLink {
  readonly index: number;
  readonly name: string;
  readonly framing: string;
  readonly mac: string | undefined;
  readonly hasCarrier: boolean;
}

export interface LinkAddress {
  readonly index: number;
  readonly address: string;
  readonly prefix: number;
  /** Shoal has added it. */
  readonly isFloating: boolean;
}

/**
 * - `no_link`: no Ethernet link has the address in its subnet. `no_carrier`: that link is down.
 * - `own_address`: a node has it as an address of its own. `reserved`: it is the first or last of its subnet.
 * - `on_link`: the address is routed, but in the subnet of a link, where all nodes would answer for it.
 */
export type Obstacle = 'no_link' | 'no_carrier' | 'own_address' | 'reserved' | 'on_link';

export type FloatingSite =
  | { readonly link: HostLink; readonly ownAddress: string; readonly obstacle?: undefined }
  | { readonly link?: undefined; readonly obstacle: Obstacle };

const LOOPBACK = 'lo';

/** Returns the host's own addresses whose subnets include the address, the narrowest first. */
export function findSubnets(address: string, all: readonly LinkAddress[]): LinkAddress[] {
  const parsed = ipaddr.parse(address);
  return all
    .filter(({ address: own, prefix, isFloating }) => {
      if (isFloating || own.includes(':') !== address.includes(':')) return false;
      return parsed.match(ipaddr.parse(own), prefix);
    })
    .sort((a, b) => b.prefix - a.prefix);
}

/** @param links These are the loopback device and the links of `findSubnets`, without Shoal's own. */
export function findSite(
  address: string,
  mode: AddressMode,
  all: readonly LinkAddress[],
  links: readonly HostLink[],
): FloatingSite {
  const subnets = findSubnets(address, all);
  if (subnets.some((own) => own.address === address)) return { obstacle: 'own_address' };
  const attached = subnets.flatMap((own) => {
    const link = links.find(({ index, framing }) => index === own.index && framing === 'ethernet');
    return link === undefined ? [] : { own, link };
  });
  if (mode === 'routed') {
    const link = links.find(({ name }) => name === LOOPBACK);
    if (attached.length > 0) return { obstacle: 'on_link' };
    return link === undefined ? { obstacle: 'no_link' } : { link, ownAddress: '' };
  }
  const found = attached.find(({ link }) => link.hasCarrier);
  if (found === undefined) return { obstacle: attached.length > 0 ? 'no_carrier' : 'no_link' };
  if (isReserved(address, found.own.prefix)) return { obstacle: 'reserved' };
  return { link: found.link, ownAddress: found.own.address };
}

/** The first address of an IPv6 subnet is that of its routers, RFC 4291 §2.6.1. A /31 or /127 has none that is reserved. */
function isReserved(address: string, prefix: number): boolean {
  const cidr = `${address}/${prefix}`;
  const ends = address.includes(':')
    ? prefix < 127 && [ipaddr.IPv6.networkAddressFromCIDR(cidr).toRFC5952String()]
    : prefix < 31 &&
      [ipaddr.IPv4.networkAddressFromCIDR(cidr), ipaddr.IPv4.broadcastAddressFromCIDR(cidr)].map(
        String,
      );
  return ends !== false && ends.includes(address);
}
