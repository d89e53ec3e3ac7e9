import { DEFAULT_ADDRESS_POOL } from '../../../model/surroundings.ts';
import type { Subnet, SubnetSpec } from '../../../model/swarm-model.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import {
  type Cidr,
  contains,
  formatCidr,
  formatNumericAddress,
  type IpFamily,
  lastOf,
  networkOf,
  overlaps,
  parseCidr,
  parseNumericAddress,
  subnetSize,
} from './ip.ts';
import { exhausted, invalid } from './refuse.ts';

/** Smallest blocks with room for a gateway and two endpoints. */
const PREFIX_MAX: Readonly<Record<IpFamily, number>> = { 4: 30, 6: 126 };
/** Prefix length of automatic IPv6 subnets (64-bit interface ids, RFC 4291 §2.5.1). */
const ULA_SUBNET_PREFIX = 64;

/**
 * Sites number their networks upwards from 10.0.0.0/16, so the blocks beside a node's own are often peered VPCs or other
 * offices. If any node has surroundings in `CROWDED`, the default pool is therefore searched from `REMOTE_POOL` first,
 * which also misses the defaults of k3s, podman, kubeadm, DigitalOcean and GCP.
 */
const CROWDED = parseCidr('10.0.0.0/10') as Cidr;
const REMOTE_POOL = '10.72.0.0/13';

export interface SubnetRequest {
  readonly ipam: readonly SubnetSpec[];
  readonly ipv6: boolean;
}

export interface SubnetPools {
  /** CIDR blocks, tried in order. */
  readonly defaultAddressPool: readonly string[];
  readonly subnetSize: number;
  /** The swarm's own /48 of RFC 4193. */
  readonly ulaPrefix: string;
  /** Subnets of all existing networks. */
  readonly taken: readonly Cidr[];
  /** Automatic IPv4 subnets overlap these only if the pools have no other room. */
  readonly avoided?: readonly Cidr[];
  /** The nodes' surroundings. If room is short, these are used before `avoided`. */
  readonly nearby?: readonly Cidr[];
  /** Prefixes of the networks' routes. If room is short, these are used after `nearby` and before `avoided`. */
  readonly routed?: readonly Cidr[];
}

/** Subnets in which pinned replicas had addresses: on an earlier network of the same name, and on other networks. */
export interface FormerSubnets {
  readonly own: readonly Cidr[];
  readonly others: readonly Cidr[];
}

/**
 * Lowest free block with the given prefix length in `pool`.
 * Cost: one sort of `taken`, then one pass over it.
 */
export function firstFreeBlock(
  pool: Cidr,
  prefix: number,
  taken: readonly Cidr[],
): Cidr | undefined {
  const within = taken
    .filter((block) => overlaps(block, pool))
    .sort((a, b) => (networkOf(a).value < networkOf(b).value ? -1 : 1));
  const size = subnetSize({ ...pool, prefix });
  let candidate = networkOf({ ...pool, prefix: pool.prefix }).value;
  for (const block of within) {
    if (networkOf(block).value > candidate + size - 1n) break;
    const after = lastOf(block) + 1n;
    if (after > candidate) candidate = ((after + size - 1n) / size) * size;
  }
  return candidate + size - 1n <= lastOf(pool)
    ? { family: pool.family, value: candidate, prefix }
    : undefined;
}

/**
 * Subnets of a new network, in canonical form and with gateways: the requested ones, validated, and
 * the others from the pools. Messages are moby's where it has an equivalent.
 *
 * @throws SwarmError `SWARM_INVALID`, `SWARM_EXHAUSTED`.
 */
export function allocateSubnets(
  request: SubnetRequest,
  pools: SubnetPools,
  former: FormerSubnets = { own: [], others: [] },
): readonly Subnet[] {
  const taken = [...pools.taken];
  const subnets: Subnet[] = [];
  const families = new Set<IpFamily>();
  const add = (cidr: Cidr, spec: SubnetSpec) => {
    if (taken.some((block) => overlaps(block, cidr))) throw invalid(writeReason('poolOverlaps'));
    taken.push(cidr);
    families.add(cidr.family);
    subnets.push(makeSubnet(cidr, spec));
  };
  for (const spec of request.ipam) {
    if (spec.subnet !== '') add(parseSubnet(spec, request.ipv6), spec);
    else rejectWithoutSubnet(spec);
  }
  if (!families.has(4))
    add(
      formerBlock(4, former, pools) ??
        distantBlock(pools, [...taken, ...former.others]) ??
        defaultBlock(pools, taken),
      { subnet: '' },
    );
  if (request.ipv6 && !families.has(6))
    add(formerBlock(6, former, pools) ?? ulaBlock(pools.ulaPrefix, taken, former.others), {
      subnet: '',
    });
  // IPv4 first: the MAC is derived from the address in the first subnet.
  return subnets.sort((a, b) => Number(a.subnet.includes(':')) - Number(b.subnet.includes(':')));
}

function parseSubnet(spec: SubnetSpec, ipv6: boolean): Cidr {
  const cidr = parseCidr(spec.subnet);
  if (cidr === undefined)
    throw invalid(`invalid subnet ${spec.subnet}: invalid CIDR block notation`);
  const network = networkOf(cidr);
  if (network.value !== cidr.value)
    throw invalid(`invalid subnet ${spec.subnet}: it should be ${formatCidr(network)}`);
  if (cidr.family === 6 && !ipv6)
    throw invalid(`subnet ${spec.subnet} is IPv6: create the network with --ipv6`);
  if (cidr.prefix > PREFIX_MAX[cidr.family])
    throw invalid(`subnet ${spec.subnet} is too small: use /${PREFIX_MAX[cidr.family]} or larger`);
  if (cidr.prefix === 0) throw invalid(`subnet ${spec.subnet} is too large: it is everything`);
  return cidr;
}

function rejectWithoutSubnet(spec: SubnetSpec): void {
  if (spec.ipRange !== undefined) throw invalid(`no matching subnet for range ${spec.ipRange}`);
  if (spec.gateway !== undefined) throw invalid(`no matching subnet for gateway ${spec.gateway}`);
  for (const aux of Object.values(spec.auxAddresses ?? {}))
    throw invalid(`no matching subnet for aux-address ${aux}`);
}

function makeSubnet(cidr: Cidr, spec: SubnetSpec): Subnet {
  const aux: Record<string, string> = {};
  for (const [name, text] of Object.entries(spec.auxAddresses ?? {}))
    aux[name] = addressInside(cidr, text, 'aux-address', 'auxiliary address');
  const gateway =
    spec.gateway === undefined
      ? firstAddress(cidr, new Set(Object.values(aux)))
      : addressInside(cidr, spec.gateway, 'gateway');
  if (Object.values(aux).includes(gateway))
    throw invalid(`auxiliary address ${gateway} is the gateway of ${formatCidr(cidr)}`);
  return {
    subnet: formatCidr(cidr),
    gateway,
    ...(spec.ipRange === undefined ? {} : { ipRange: parseRange(cidr, spec.ipRange) }),
    ...(spec.auxAddresses === undefined ? {} : { auxAddresses: aux }),
  };
}

/** Returns the canonical text. */
function addressInside(cidr: Cidr, text: string, option: string, what = option): string {
  const address = parseNumericAddress(text);
  if (address === undefined) throw invalid(`invalid ${what} ${text}: invalid address`);
  if (!contains(cidr, address)) throw invalid(`no matching subnet for ${option} ${text}`);
  if (!isHost(cidr, address.value))
    throw invalid(`invalid ${what} ${text}: it is the network or broadcast address`);
  return formatNumericAddress(address);
}

/**
 * Excludes the network address (in IPv6 the subnet-router anycast address) and the IPv4 broadcast
 * address.
 */
export function isHost(cidr: Cidr, value: bigint): boolean {
  return value !== networkOf(cidr).value && !(cidr.family === 4 && value === lastOf(cidr));
}

function parseRange(cidr: Cidr, text: string): string {
  const range = parseCidr(text);
  if (range === undefined) throw invalid(`invalid ip-range ${text}: invalid CIDR block notation`);
  if (!contains(cidr, range) || range.prefix < cidr.prefix)
    throw invalid(`no matching subnet for range ${text}`);
  const network = networkOf(range);
  if (network.value !== range.value)
    throw invalid(`invalid ip-range ${text}: it should be ${formatCidr(network)}`);
  return formatCidr(range);
}

function firstAddress(cidr: Cidr, reserved: ReadonlySet<string>): string {
  for (let value = cidr.value + 1n; isHost(cidr, value) && value <= lastOf(cidr); value++) {
    const text = formatNumericAddress({ family: cidr.family, value });
    if (!reserved.has(text)) return text;
  }
  throw invalid(`subnet ${formatCidr(cidr)} has no address left for its gateway`);
}

export function freeBlock(pools: SubnetPools, taken: readonly Cidr[]): Cidr | undefined {
  for (const text of pools.defaultAddressPool) {
    const pool = parseCidr(text);
    const block = pool && firstFreeBlock(pool, pools.subnetSize, taken);
    if (block !== undefined) return block;
  }
  return undefined;
}

/** Returns a block that overlaps neither the underlay, the nodes' surroundings nor a routed prefix. */
export function distantBlock(pools: SubnetPools, taken: readonly Cidr[]): Cidr | undefined {
  const { defaultAddressPool: own, subnetSize, avoided = [], nearby = [], routed = [] } = pools;
  const isCrowded =
    own.join() === DEFAULT_ADDRESS_POOL &&
    subnetSize >= 16 &&
    nearby.some((block) => overlaps(block, CROWDED));
  const defaultAddressPool = isCrowded ? [REMOTE_POOL, ...own] : own;
  return freeBlock({ ...pools, defaultAddressPool }, [...taken, ...avoided, ...nearby, ...routed]);
}

/** Returns the network's former subnet, if automatic allocation could also choose it now. */
function formerBlock(
  family: IpFamily,
  { own }: FormerSubnets,
  pools: SubnetPools,
): Cidr | undefined {
  const { taken, avoided = [], nearby = [], routed = [] } = pools;
  const excluded = [...taken, ...avoided, ...nearby, ...routed];
  const sources = (family === 4 ? pools.defaultAddressPool : [pools.ulaPrefix]).flatMap(
    (text) => parseCidr(text) ?? [],
  );
  return own.find(
    (block) =>
      block.prefix === (family === 4 ? pools.subnetSize : ULA_SUBNET_PREFIX) &&
      sources.some((pool) => contains(pool, block)) &&
      !excluded.some((other) => overlaps(other, block)),
  );
}

function defaultBlock(pools: SubnetPools, taken: readonly Cidr[]): Cidr {
  const block =
    distantBlock(pools, taken) ??
    freeBlock(pools, [...taken, ...(pools.avoided ?? []), ...(pools.routed ?? [])]) ??
    freeBlock(pools, [...taken, ...(pools.avoided ?? [])]) ??
    freeBlock(pools, taken);
  if (block !== undefined) return block;
  throw exhausted(
    'subnet',
    'could not find an available, non-overlapping IPv4 address pool among the defaults to assign to the network',
  );
}

function ulaBlock(ulaPrefix: string, taken: readonly Cidr[], avoided: readonly Cidr[]): Cidr {
  const pool = parseCidr(ulaPrefix);
  const block =
    pool &&
    (firstFreeBlock(pool, ULA_SUBNET_PREFIX, [...taken, ...avoided]) ??
      firstFreeBlock(pool, ULA_SUBNET_PREFIX, taken));
  if (block !== undefined) return block;
  throw exhausted('subnet', `no IPv6 subnet is left in the swarm's prefix ${ulaPrefix}`);
}

/**
 * Validates `--default-addr-pool` and `--default-addr-pool-mask-length` of `swarm init`.
 * @throws SwarmError `SWARM_INVALID`.
 */
export function checkDefaultPools(pools: readonly string[], subnetSize: number): void {
  if (pools.length === 0) throw invalid('at least one default address pool is needed');
  if (!Number.isInteger(subnetSize) || subnetSize < 1 || subnetSize > PREFIX_MAX[4])
    throw invalid(`invalid subnet size ${subnetSize}: use a number from 1 to ${PREFIX_MAX[4]}`);
  const seen: Cidr[] = [];
  for (const text of pools) {
    const pool = parseCidr(text);
    if (pool === undefined || pool.family !== 4)
      throw invalid(`invalid default address pool ${text}: give an IPv4 block such as 10.0.0.0/8`);
    if (networkOf(pool).value !== pool.value)
      throw invalid(
        `invalid default address pool ${text}: it should be ${formatCidr(networkOf(pool))}`,
      );
    if (pool.prefix > subnetSize)
      throw invalid(`default address pool ${text} is smaller than one subnet of /${subnetSize}`);
    if (seen.some((other) => overlaps(other, pool)))
      throw invalid(`default address pool ${text} overlaps with another one`);
    seen.push(pool);
  }
}
