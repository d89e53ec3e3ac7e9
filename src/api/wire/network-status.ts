import ipaddr from 'ipaddr.js';
import { isInSubnet, withoutPrefix } from '../../base/ip-address.ts';
import type { NetworkObject } from '../../model/swarm-model.ts';
import type { NetworkUsage } from './network-json.ts';

/** Docker saturates at 2^64 - 1, which a JavaScript number would round up to a value that clients cannot decode. */
const COUNT_MAX = Number.MAX_SAFE_INTEGER;

function countAddresses(cidr: string): number {
  const [address, prefixBits] = ipaddr.parseCIDR(cidr);
  return 2 ** (8 * address.toByteArray().length - prefixBits);
}

/** No endpoint gets the first address of a subnet, or the broadcast address of IPv4. */
const listReserved = (subnet: string) =>
  subnet.includes(':')
    ? [ipaddr.IPv6.networkAddressFromCIDR(subnet)]
    : [ipaddr.IPv4.networkAddressFromCIDR(subnet), ipaddr.IPv4.broadcastAddressFromCIDR(subnet)];

/** `Status` of `GET /networks/{id}`, from API 1.52. Only a manager knows all addresses. */
export function networkStatusJson(
  { id, subnets }: NetworkObject,
  { attachments, services }: Pick<NetworkUsage, 'attachments' | 'services'>,
) {
  const vips = services.flatMap(({ endpoint }) => endpoint.virtualIps);
  const assigned = [
    ...attachments.flatMap(({ addresses }) => addresses),
    ...vips.flatMap(({ networkId, address }) => (networkId === id ? address : [])),
  ];
  const statuses = subnets.map(({ subnet, ipRange = subnet, gateway, auxAddresses = {} }) => {
    const all = [...assigned, gateway, ...Object.values(auxAddresses), ...listReserved(subnet)];
    const used = new Set(all.map((one) => withoutPrefix(`${one}`)));
    const countIn = (cidr: string) => [...used].filter((one) => isInSubnet(one, cidr)).length;
    const free = countAddresses(ipRange) - countIn(ipRange);
    return [subnet, { IPsInUse: countIn(subnet), DynamicIPsAvailable: Math.min(free, COUNT_MAX) }];
  });
  return { IPAM: { Subnets: Object.fromEntries(statuses) } };
}
