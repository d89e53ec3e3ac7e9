import { assert } from '../../../base/assert.ts';
import type { Subnet } from '../../../model/swarm-model.ts';
import {
  type Cidr,
  contains,
  formatNumericAddress,
  lastOf,
  networkOf,
  parseCidr,
  parseNumericAddress,
} from './ip.ts';
import { isHost } from './subnets.ts';

export function cidrOf(text: string): Cidr {
  const cidr = parseCidr(text);
  assert(cidr !== undefined, `stored subnet ${text} is malformed`);
  return cidr;
}

/** Parsed form of a subnet, cached because every allocation needs it. */
interface ParsedSubnet {
  readonly cidr: Cidr;
  /** Range from which addresses are allocated. */
  readonly lowest: bigint;
  readonly highest: bigint;
  readonly reserved: ReadonlyMap<string, string>;
}

const parsedSubnets = new WeakMap<Subnet, ParsedSubnet>();

/** Cached by identity: stored subnets are immutable. */
export function parsedSubnet(subnet: Subnet): ParsedSubnet {
  return parsedSubnets.getOrInsertComputed(subnet, () => {
    const cidr = cidrOf(subnet.subnet);
    const range = subnet.ipRange === undefined ? cidr : cidrOf(subnet.ipRange);
    const reserved = reservedAddresses(subnet);
    return { cidr, lowest: networkOf(range).value, highest: lastOf(range), reserved };
  });
}

/** Addresses that are never allocated, with the reason. */
function reservedAddresses(subnet: Subnet): ReadonlyMap<string, string> {
  const reserved = new Map([[subnet.gateway, 'the gateway']]);
  for (const [name, address] of Object.entries(subnet.auxAddresses ?? {}))
    reserved.set(address, `the auxiliary address ${name}`);
  return reserved;
}

/**
 * Next free address after `last`, wrapping around at the end of the range. A released address is
 * reused as late as possible, since peers may still have it cached.
 *
 * @param used Allocated addresses, as text.
 * @param last Previous result for this subnet.
 * @returns `undefined` if no address is free.
 */
export function nextFreeAddress(
  subnet: Subnet,
  used: { has(address: string): boolean },
  last: string | undefined,
): string | undefined {
  const { cidr, lowest, highest, reserved } = parsedSubnet(subnet);
  const lastValue = last === undefined ? undefined : parseNumericAddress(last)?.value;
  const start =
    lastValue !== undefined && lastValue >= lowest && lastValue < highest ? lastValue + 1n : lowest;
  let value = start;
  do {
    const text = formatNumericAddress({ family: cidr.family, value });
    if (isHost(cidr, value) && !reserved.has(text) && !used.has(text)) return text;
    value = value === highest ? lowest : value + 1n;
  } while (value !== start);
  return undefined;
}

/** The subnet that contains the address, if the address may be used by an endpoint. */
export function subnetOf(subnets: readonly Subnet[], address: string): Subnet | undefined {
  const parsed = parseNumericAddress(address);
  if (parsed === undefined) return undefined;
  return subnets.find((subnet) => {
    const cidr = cidrOf(subnet.subnet);
    return contains(cidr, parsed) && isHost(cidr, parsed.value);
  });
}

/**
 * MAC of an endpoint: `02:42:` followed by the IPv4 address, as in Docker. Without IPv4, an FNV-1a
 * hash of the IPv6 address is used; `salt` resolves collisions.
 */
export function deriveMac(address: string, salt = 0): string {
  const parsed = parseNumericAddress(address);
  assert(parsed !== undefined, `allocated address ${address} is malformed`);
  let low = Number(parsed.value & 0xffff_ffffn);
  if (parsed.family === 6) {
    low = 0x811c9dc5 ^ salt;
    for (let shift = 120n; shift >= 0n; shift -= 8n)
      low = Math.imul(low ^ Number((parsed.value >> shift) & 0xffn), 0x01000193);
  }
  const hex = (low >>> 0).toString(16).padStart(8, '0');
  return `02:42:${hex.slice(0, 2)}:${hex.slice(2, 4)}:${hex.slice(4, 6)}:${hex.slice(6, 8)}`;
}
