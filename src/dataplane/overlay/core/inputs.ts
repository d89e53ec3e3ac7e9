/** What the tables are derived from, and the decisions that depend on one input alone. */

import ipaddr from 'ipaddr.js';
import { attempt } from '../../../base/attempt.ts';
import { compareText } from '../../../base/collections.ts';
import { DSCP_OPTION, parseDscpOption } from '../../../model/dscp.ts';
import {
  type EncryptionFields,
  isSwitching,
  readEncryption,
  sendsEncrypted,
} from '../../../model/encryption.ts';
import { MULTICAST_OPTION, parseMulticastMbit } from '../../../model/multicast-limit.ts';
import type { BalanceConfig } from '../../services/balance/config.ts';
import { parseAddress } from '../../wire/address.ts';
import { parseMac } from '../../wire/ethernet.ts';
import { IPV6_MTU_MIN_BYTES } from '../../wire/ipv6.ts';
import type { EndpointRecord } from '../wire/endpoint-record.ts';
import { ingressSubnets } from './ingress-addresses.ts';
import { type AddressFamily, overlayMtuBytes } from './mtu.ts';
import {
  type EndpointIdentity,
  OWN_ADDRESSES_MAX,
  SEGMENTS_MAX,
  type SegmentSettings,
  type VtepAddress,
} from './tables.ts';

export interface OverlayNetwork extends EncryptionFields {
  readonly id: string;
  readonly vni: number;
  readonly subnets: readonly { readonly subnet: string }[];
  /** Requested by the user; limited to what the underlay allows. */
  readonly mtuBytes?: number | undefined;
  readonly spec?: {
    readonly ingress?: boolean | undefined;
    readonly driverOptions?: Readonly<Record<string, string>>;
  };
}

/** An endpoint of this node: a TAP device served by the packet thread. */
export interface LocalPort {
  /** Stable between derivations, for example the id of the attachment. */
  readonly id: string;
  readonly networkId: string;
  readonly mac: string;
  /** `10.0.1.5/24`. */
  readonly addresses: readonly string[];
  readonly createdAtMs: number;
  /** May send from any MAC; default false. */
  readonly isTrusted?: boolean | undefined;
  readonly identityMac?: string | undefined;
  readonly service?: EndpointRecord['service'] | undefined;
  readonly state?: EndpointRecord['state'] | undefined;
  readonly isFailing?: true | undefined;
  /** The task is ready, but its successor gets the new flows. */
  readonly isReserve?: boolean;
}

export interface OverlayService {
  readonly id: string;
  /** Address literals, without prefix length. */
  readonly vips: readonly { readonly networkId: string; readonly address: string }[];
  readonly balance: BalanceConfig;
}

/** A configured VTEP that is no Shoal node (kernel VXLAN, a switch), in one segment. */
export interface StaticVtep extends VtepAddress {
  readonly vni: number;
  readonly macs: readonly string[];
  /** Whether it receives the segment's broadcast, unknown unicast and multicast frames. */
  readonly flood: boolean;
}

export interface OverlayInputs {
  readonly self: { readonly id: string; readonly vtep: VtepAddress };
  /** Underlay addresses of this node; may omit the one in `self`. */
  readonly ownAddresses: readonly string[];
  readonly family: AddressFamily;
  readonly underlayMtuBytes: number;
  readonly members: readonly {
    readonly id: string;
    readonly state: 'alive' | 'suspect' | 'restarting' | 'dead' | 'left';
  }[];
  /** Networks with an endpoint on this node. */
  readonly networks: readonly OverlayNetwork[];
  /** Records of all nodes; this node's own are ignored in favour of `ports`. */
  readonly endpoints: readonly {
    readonly owner: string;
    readonly record: EndpointRecord & Pick<LocalPort, 'isReserve'>;
  }[];
  readonly ports: readonly LocalPort[];
  readonly services?: readonly OverlayService[] | undefined;
  readonly staticVteps: readonly StaticVtep[];
}

export const noStats = () => ({
  /** Records of dead or departed nodes. */
  suspended: 0,
  ownerUnknown: 0,
  /** Endpoints of networks without an endpoint on this node. */
  networkUnknown: 0,
  vniMismatch: 0,
  /** Malformed addresses, and addresses outside the network's subnets. */
  addressInvalid: 0,
  /** Endpoints whose MAC belongs to an older endpoint. */
  macConflicts: 0,
  /** Addresses that belong to an older endpoint. */
  addressConflicts: 0,
  /** Records of other nodes that contain this node's VTEP address. */
  vtepClaimed: 0,
  /** Configured VTEPs in encrypted segments, which they cannot take part in. */
  staticUnsealed: 0,
  /** Inputs and entries beyond a limit (`…_MAX`). */
  refused: 0,
});

/** Counts of the entries that were left out of the tables, by reason. */
export type DeriveStats = ReturnType<typeof noStats>;

/** Subnets that the endpoints' addresses must belong to. */
function subnetsOf({ id, subnets, spec }: OverlayNetwork): readonly string[] {
  return spec?.ingress === true ? ingressSubnets(id, subnets) : subnets.map(({ subnet }) => subnet);
}

/** MTU of the network's endpoints: the requested one, limited by the underlay. */
export function segmentMtuBytes(
  network: OverlayNetwork,
  underlayMtuBytes: number,
  family: AddressFamily,
  isEncrypted = readEncryption(network) !== 'off',
): number | undefined {
  const fitting = overlayMtuBytes(underlayMtuBytes, family, isEncrypted);
  if (fitting === undefined) return undefined;
  // IPv6 needs 1,280 bytes (RFC 8200 §5). `dataplane/paths` splits what does not fit the underlay.
  const hasIpv6 = subnetsOf(network).some((subnet) => subnet.includes(':'));
  const ceiling = hasIpv6 ? Math.max(fitting, IPV6_MTU_MIN_BYTES) : fitting;
  return Math.min(network.mtuBytes ?? ceiling, ceiling);
}

export function planSegments({
  networks,
  underlayMtuBytes,
  family,
}: Pick<OverlayInputs, 'networks' | 'underlayMtuBytes' | 'family'>): Map<string, SegmentPlan> {
  const plans = new Map<string, SegmentPlan>();
  const vnis = new Set<number>();
  for (const network of [...networks].sort((a, b) => compareText(a.id, b.id))) {
    // Outside clients keep the MSS that they got before a switch, so such a network still carries packets of the plain
    // MTU. The underlay fragments their datagrams.
    const wasAlwaysEncrypted = network.isSealed === true && network.encryptionPhase === undefined;
    const mtuBytes = segmentMtuBytes(network, underlayMtuBytes, family, wasAlwaysEncrypted);
    if (mtuBytes === undefined || vnis.has(network.vni) || vnis.size >= SEGMENTS_MAX) continue;
    vnis.add(network.vni);
    const multicastMbit = parseMulticastMbit(network.spec?.driverOptions?.[MULTICAST_OPTION]);
    const dscpOption = parseDscpOption(network.spec?.driverOptions?.[DSCP_OPTION]);
    plans.set(network.id, {
      vni: network.vni,
      mtuBytes,
      isIngress: network.spec?.ingress === true,
      isEncrypted: sendsEncrypted(network),
      ...(isSwitching(network) && { isSwitching: true }),
      ...(multicastMbit && { multicastMbit }),
      ...(dscpOption !== undefined && { dscpOption }),
      subnets: subnetsOf(network).flatMap((subnet) => parseCidr(subnet) ?? []),
    });
  }
  return plans;
}

export function selectOwnAddresses(inputs: Pick<OverlayInputs, 'self' | 'ownAddresses'>) {
  const own = new Set([inputs.self.vtep.address, ...inputs.ownAddresses]);
  const ownAddresses = own
    .values()
    .filter((address) => parseAddress(address) !== undefined)
    .toArray()
    .sort()
    .slice(0, OWN_ADDRESSES_MAX);
  return { ownAddresses, refused: own.size - ownAddresses.length };
}

/** The canonical address of `10.0.1.5/24`; `undefined` if it is malformed or outside the subnets. */
export function addressIn({ subnets }: SegmentPlan, cidr: string): string | undefined {
  const parsed = parseCidr(cidr)?.[0]?.[0];
  return parsed && subnets.some((subnet) => isWithin(parsed, subnet))
    ? parsed.toString()
    : undefined;
}

/** Returns `undefined` if a MAC is missing or malformed. */
export function parseIdentity(
  endpoint: Pick<LocalPort, 'mac' | 'identityMac'>,
  vni: number,
): EndpointIdentity | undefined {
  const [mac, identityMac] = [parseMac(endpoint.mac), parseMac(endpoint.identityMac ?? '')];
  return mac && identityMac ? { vni, mac, identityMac } : undefined;
}

/** The canonical form of a VIP; `undefined` if it is malformed. */
export function canonicalVip(address: string): string | undefined {
  return parseAddress(address) && ipaddr.process(address).toString();
}

export type OwnerState = OverlayInputs['members'][number]['state'];

export interface SegmentPlan extends SegmentSettings {
  readonly subnets: readonly [ipaddr.IPv4 | ipaddr.IPv6, number][];
}

export const needsKeys = (plan: SegmentPlan | undefined): boolean =>
  plan?.isEncrypted === true || plan?.isSwitching === true;

/** Returned in an array, for `flatMap`. */
function parseCidr(text: string): [[ipaddr.IPv4 | ipaddr.IPv6, number]] | undefined {
  // ipaddr.js tries IPv6 first, and throws inside for every IPv4 address.
  const family = text.includes(':') ? ipaddr.IPv6 : ipaddr.IPv4;
  return attempt(() => [family.parseCIDR(text)]);
}

function isWithin(
  address: ipaddr.IPv4 | ipaddr.IPv6,
  [subnet, bits]: readonly [ipaddr.IPv4 | ipaddr.IPv6, number],
): boolean {
  return address.kind() === subnet.kind() && address.match([subnet, bits] as never);
}
