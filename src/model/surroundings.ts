/**
 * The address space around a node, which new subnets avoid.
 *
 * A host's routes show only its own subnet; the rest of its VPC or office lies behind the default route. Such networks
 * are usually a /16, so each private address that the host uses stands for its /16.
 */
import ipaddr from 'ipaddr.js';
import { subnetOfCidr } from '../base/ip-address.ts';

export const SURROUNDINGS_MAX = 64;
export const DEFAULT_ADDRESS_POOL = '10.0.0.0/8';
const SITE_PREFIX = 16;
/** Summaries such as 10.0.0.0/8 name no particular network. */
const ROUTE_PREFIX_MIN = 9;

export interface Surroundings {
  readonly gateways: readonly string[];
  readonly dnsServers: readonly string[];
  /** Subnets that are probably in use. */
  readonly subnets: readonly string[];
}

export interface HostNeighbors {
  readonly addresses: readonly string[];
  readonly gateways: readonly string[];
  readonly dnsServers: readonly string[];
  /** The peers of open connections, and the destinations of policy routing in CIDR notation. */
  readonly remote: readonly string[];
}

export function isPrivate(cidr: string): boolean {
  const [address = ''] = cidr.split('/');
  if (!ipaddr.IPv4.isValidFourPartDecimal(address)) return false;
  return ['private', 'carrierGradeNat'].includes(ipaddr.IPv4.parse(address).range());
}

/** Returns the distinct sites of these addresses and subnets. Public and IPv6 ones have none. */
export function sitesOf(cidrs: readonly string[]): string[] {
  return distinct(
    cidrs.filter(isPrivate).flatMap((cidr) => {
      const [address, prefix = SITE_PREFIX] = cidr.split('/');
      if (Number(prefix) < ROUTE_PREFIX_MIN) return [];
      return subnetOfCidr(`${address}/${Math.min(Number(prefix), SITE_PREFIX)}`);
    }),
  );
}

const distinct = (items: readonly string[]): string[] =>
  [...new Set(items)].slice(0, SURROUNDINGS_MAX).sort();

export function deriveSurroundings(host: HostNeighbors): Surroundings {
  const { addresses, gateways, dnsServers, remote } = host;
  return {
    gateways: distinct(gateways.filter(isPrivate)),
    dnsServers: distinct(dnsServers.filter(isPrivate)),
    // The limit drops the last ones.
    subnets: sitesOf([...gateways, ...dnsServers, ...addresses, ...remote]),
  };
}
