import ipaddr from 'ipaddr.js';
import { isDottedDecimal, withoutPrefix } from '../../../base/ip-address.ts';
import { hashText } from '../../core/hash.ts';
import { formatAddress } from '../../wire/address.ts';

const PREFIX_BITS = 64;
const PREFIX_BYTES = PREFIX_BITS / 8;
/** First byte of locally assigned unique-local prefixes, RFC 4193 §3.1; seven derived bytes follow. */
const UNIQUE_LOCAL = 0xfd;

/**
 * A unique-local IPv6 subnet for an ingress network without one, needed to forward connections of
 * IPv6 clients with their source addresses. Derived from the network's id by every node, not stored.
 *
 * @returns `undefined` if the network has an IPv6 subnet of its own.
 */
export function ingressSubnet6(
  networkId: string,
  subnets: readonly { readonly subnet: string }[],
): string | undefined {
  if (subnets.some(({ subnet }) => subnet.includes(':'))) return undefined;
  return `${formatAddress(prefixOf(networkId))}/${PREFIX_BITS}`;
}

/** The network's own subnets and the derived one. */
export function ingressSubnets(
  networkId: string,
  subnets: readonly { readonly subnet: string }[],
): readonly string[] {
  const derived = ingressSubnet6(networkId, subnets);
  const own = subnets.map(({ subnet }) => subnet);
  return derived === undefined ? own : [...own, derived];
}

/**
 * An endpoint's address in `ingressSubnet6`. It ends in the endpoint's IPv4 address, so it is unique.
 *
 * @param addresses `10.0.0.5/24`; the first IPv4 address is used.
 * @returns With prefix length; `undefined` without a derived subnet or an IPv4 address.
 */
export function ingressAddress6(
  networkId: string,
  subnets: readonly { readonly subnet: string }[],
  addresses: readonly string[],
): string | undefined {
  if (ingressSubnet6(networkId, subnets) === undefined) return undefined;
  const [own = ''] = addresses.map(withoutPrefix).filter(isDottedDecimal);
  if (own === '') return undefined;
  const bytes = prefixOf(networkId);
  bytes.set(ipaddr.IPv4.parse(own).toByteArray(), bytes.length - 4);
  return `${formatAddress(bytes)}/${PREFIX_BITS}`;
}

/** 16 bytes; those after the prefix are 0. */
function prefixOf(networkId: string): Uint8Array {
  const bytes = new Uint8Array(16);
  const view = new DataView(bytes.buffer);
  view.setInt32(0, hashText(networkId, 1));
  view.setInt32(PREFIX_BYTES - 4, hashText(networkId, 2));
  bytes[0] = UNIQUE_LOCAL;
  return bytes;
}
