import ipaddr from 'ipaddr.js';
import { compareText } from '../../../base/collections.js';
import {
  type EncryptionFields,
  isSwitching,
  readEncryption,
  sendsEncrypted,
} from '../../../model/encryption.js';
import { MULTICAST_OPTION, parseMulticastMbit } from '../../../model/multicast-limit.js';
import type { BackendState } from '../../services/balance/backend-set.js';
import { BACKENDS_MAX } from '../../services/balance/backend-set.js';
import type { BalanceConfig } from '../../services/balance/config.js';
import { parseAddress } from '../../wire/address.js';
import { type Mac, parseMac } from '../../wire/ethernet.js';
import { IPV6_MTU_MIN_BYTES } from '../../wire/ipv6.js';
import { type EndpointRecord, endpointStateOf } from '../wire/endpoint-record.js';
import { SEGMENTS_MAX } from './counters.js';
import { ingressSubnets } from './ingress-addresses.js';
import { type AddressFamily, overlayMtuBytes } from './mtu.js';
import {
  type EndpointIdentity,
  FDB_ENTRIES_MAX,
  type FdbEntry,
  FLOOD_MAX,
  hasOtherIdentity,
  NEIGHBORS_MAX,
  OWN_ADDRESSES_MAX,
  PORTS_MAX,
  type PortEntry,
  type Segment,
  type Tables,
  VIP_MAC,
  VIPS_MAX,
  type Vip,
  type VipBackend,
  VTEPS_MAX,
  type VtepAddress,
  type VtepKey,
  vtepKey,
} from './tables.js';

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
  // `EndpointRecord` explains the following fields.
  readonly identityMac?: string | undefined;
  readonly service?: EndpointRecord['service'] | undefined;
  readonly state?: EndpointRecord['state'] | undefined;
  readonly isFailing?: true | undefined;
}

/** A service with virtual addresses. */
export interface OverlayService {
  readonly id: string;
  /** Address literals, without prefix length. */
  readonly vips: readonly { readonly networkId: string; readonly address: string }[];
  readonly balance: BalanceConfig;
}

/** A configured VTEP that is no Shoal node (kernel VXLAN, a switch), in one segment. */
export interface StaticVtep {
  readonly vni: number;
  readonly address: string;
  readonly udpPort: number;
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
  readonly endpoints: readonly { readonly owner: string; readonly record: EndpointRecord }[];
  readonly ports: readonly LocalPort[];
  readonly services?: readonly OverlayService[] | undefined;
  readonly staticVteps: readonly StaticVtep[];
}

/** Entries left out of the tables, by reason. */
export interface DeriveStats {
  /** Records of dead or departed nodes. */
  suspended: number;
  /** Records of nodes that are not members. */
  ownerUnknown: number;
  /** Endpoints of networks without an endpoint on this node. */
  networkUnknown: number;
  /** Records whose VNI is not their network's. */
  vniMismatch: number;
  /** Malformed addresses, and addresses outside the network's subnets. */
  addressInvalid: number;
  /** Endpoints whose MAC belongs to an older endpoint. */
  macConflicts: number;
  /** Addresses that belong to an older endpoint. */
  addressConflicts: number;
  /** Records of other nodes that contain this node's VTEP address. */
  vtepClaimed: number;
  /** Configured VTEPs in encrypted segments, which they cannot take part in. */
  staticUnsealed: number;
  /** Entries beyond a limit (`…_MAX`). */
  refused: number;
}

export interface DerivedTables {
  readonly tables: Tables;
  readonly stats: Readonly<DeriveStats>;
}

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

/**
 * Computes FDB, neighbours and flood lists from the cluster state. Nothing is learned from packets,
 * so no entry can be stale.
 *
 * If two endpoints of a segment claim the same MAC or address, the older one gets it (then the
 * smaller node id, MAC, addresses): all nodes with the same records make the same choice. Configured
 * VTEPs only get MACs that no endpoint has.
 *
 * This function defines the tables. `IncrementalTables` reaches the same result change by change.
 */
export function deriveTables(inputs: OverlayInputs): DerivedTables {
  return new Derivation(inputs).run();
}

export function noStats(): DeriveStats {
  return {
    suspended: 0,
    ownerUnknown: 0,
    networkUnknown: 0,
    vniMismatch: 0,
    addressInvalid: 0,
    macConflicts: 0,
    addressConflicts: 0,
    vtepClaimed: 0,
    staticUnsealed: 0,
    refused: 0,
  };
}

/** The segments of the networks that this node can carry, by network id. */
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
    plans.set(network.id, {
      vni: network.vni,
      mtuBytes,
      isIngress: network.spec?.ingress === true,
      isEncrypted: sendsEncrypted(network),
      ...(isSwitching(network) && { isSwitching: true }),
      ...(multicastMbit && { multicastMbit }),
      subnets: subnetsOf(network).flatMap((subnet) => parseCidr(subnet) ?? []),
    });
  }
  return plans;
}

/** The valid underlay addresses of this node, up to their limit. */
export function selectOwnAddresses(inputs: Pick<OverlayInputs, 'self' | 'ownAddresses'>): {
  readonly ownAddresses: readonly string[];
  readonly refused: number;
} {
  const own = new Set([inputs.self.vtep.address, ...inputs.ownAddresses]);
  const ownAddresses = [...own]
    .filter((address) => parseAddress(address) !== undefined)
    .sort()
    .slice(0, OWN_ADDRESSES_MAX);
  return { ownAddresses, refused: own.size - ownAddresses.length };
}

/** Returns why another node's record is left out of the tables; `undefined` if it is not. */
export function exclusionOf(
  record: EndpointRecord,
  ownerState: OwnerState | undefined,
  segment: SegmentPlan | undefined,
  selfKey: VtepKey,
): keyof DeriveStats | undefined {
  if (ownerState === undefined) return 'ownerUnknown';
  if (ownerState === 'dead' || ownerState === 'left') return 'suspended';
  if (segment === undefined) return 'networkUnknown';
  if (segment.vni !== record.vni) return 'vniMismatch';
  const key = vtepKey({ address: record.vtepAddress, udpPort: record.vtepPort });
  return key === selfKey ? 'vtepClaimed' : undefined;
}

/** The canonical address of `10.0.1.5/24`; `undefined` if it is malformed or outside the subnets. */
export function addressIn({ subnets }: SegmentPlan, cidr: string): string | undefined {
  const parsed = parseCidr(cidr)?.[0]?.[0];
  return parsed && subnets.some((subnet) => isWithin(parsed, subnet))
    ? parsed.toString()
    : undefined;
}

/** The FDB entry of an endpoint. @param port Its id, if the endpoint is local. */
export function createFdbEntry(
  endpoint: Pick<LocalPort, 'identityMac'>,
  vtep: VtepKey,
  port: string | undefined,
): FdbEntry {
  const identityMac = parseMac(endpoint.identityMac ?? '');
  return { vtep, port, isStatic: false, ...(identityMac !== undefined && { identityMac }) };
}

/** Returns `undefined` if the endpoint's agent is older than identities. */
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

export interface SegmentPlan {
  readonly vni: number;
  readonly mtuBytes: number;
  readonly isIngress: boolean;
  readonly isEncrypted: boolean;
  readonly isSwitching?: true;
  readonly multicastMbit?: number;
  readonly subnets: readonly [ipaddr.IPv4 | ipaddr.IPv6, number][];
}

export const needsKeys = (plan: SegmentPlan | undefined): boolean =>
  plan?.isEncrypted === true || plan?.isSwitching === true;

interface SegmentDraft extends SegmentPlan {
  readonly fdb: Map<Mac, FdbEntry>;
  readonly neighbors: Map<string, Mac>;
  readonly flood: Set<VtepKey>;
  readonly senders: Set<string>;
  /** The key is the service id. */
  readonly tasks: Map<string, Task[]>;
  readonly vips: Map<string, Vip>;
}

export interface Task {
  readonly id: string;
  readonly slot: number;
  readonly state: BackendState;
  readonly isFailing: boolean;
  readonly isLocal: boolean;
  readonly mac: Mac;
  readonly addresses: readonly string[];
}

/** An endpoint's claim to a MAC and addresses. */
interface Claim {
  readonly owner: string;
  readonly createdAtMs: number;
  readonly segment: SegmentDraft;
  readonly mac: string;
  readonly identityMac?: string | undefined;
  readonly addresses: readonly string[];
  readonly vtep: VtepAddress;
  readonly port: LocalPort | undefined;
  readonly service: EndpointRecord['service'] | undefined;
  readonly state: BackendState;
  readonly isFailing?: true | undefined;
}

class Derivation {
  readonly #inputs: OverlayInputs;
  readonly #selfKey: VtepKey;
  readonly #segments = new Map<string, SegmentDraft>();
  readonly #vteps = new Map<VtepKey, VtepAddress>();
  readonly #ports = new Map<string, PortEntry>();
  readonly #encryptedPeers = new Map<VtepKey, string>();
  #fdbSize = 0;
  #neighborsSize = 0;
  #vipsSize = 0;
  readonly #stats: DeriveStats = noStats();

  constructor(inputs: OverlayInputs) {
    this.#inputs = inputs;
    this.#selfKey = vtepKey(inputs.self.vtep);
  }

  run(): DerivedTables {
    this.#draftSegments();
    for (const claim of this.#claims().sort(bySeniority)) this.#grant(claim);
    for (const vtep of this.#inputs.staticVteps) this.#addStatic(vtep);
    this.#drainDeadTasks();
    for (const service of this.#inputs.services ?? []) this.#addService(service);

    const segments = new Map<number, Segment>();
    for (const draft of this.#segments.values()) segments.set(draft.vni, this.#finish(draft));
    const { ownAddresses, refused } = selectOwnAddresses(this.#inputs);
    this.#stats.refused += refused;
    return {
      tables: {
        segments,
        vteps: this.#vteps,
        ports: this.#ports,
        encryptedPeers: this.#encryptedPeers,
        ownAddresses,
      },
      stats: this.#stats,
    };
  }

  #draftSegments(): void {
    const plans = planSegments(this.#inputs);
    this.#stats.refused += this.#inputs.networks.length - plans.size;
    for (const [networkId, plan] of plans) {
      this.#segments.set(networkId, {
        ...plan,
        fdb: new Map(),
        neighbors: new Map(),
        flood: new Set(),
        senders: new Set(),
        tasks: new Map(),
        vips: new Map(),
      });
    }
  }

  #claims(): Claim[] {
    const { self, ports, members, endpoints } = this.#inputs;
    const states = new Map(members.map(({ id, state }) => [id, state]));
    const claims: Claim[] = [];
    for (const port of ports) {
      const segment = this.#segments.get(port.networkId);
      if (segment === undefined) this.#stats.networkUnknown += 1;
      else
        claims.push({
          ...port,
          owner: self.id,
          segment,
          vtep: self.vtep,
          port,
          service: port.service,
          state: port.state ?? 'ready',
        });
    }
    for (const { owner, record } of endpoints) {
      if (owner === self.id) continue;
      const segment = this.#segmentOf(record, states.get(owner));
      if (segment === undefined) continue;
      const vtep = { address: record.vtepAddress, udpPort: record.vtepPort };
      const { createdAtMs, mac, identityMac, addresses, service, isFailing } = record;
      const state = endpointStateOf(record, states.get(owner));
      const endpoint = { owner, createdAtMs, mac, identityMac, addresses, segment, vtep };
      claims.push({ ...endpoint, service, state, isFailing, port: undefined });
    }
    return claims;
  }

  /** The record's segment; `undefined` if the record is left out. */
  #segmentOf(record: EndpointRecord, state: OwnerState | undefined): SegmentDraft | undefined {
    const segment = this.#segments.get(record.networkId);
    const exclusion = exclusionOf(record, state, segment, this.#selfKey);
    if (exclusion === undefined) return segment;
    this.#stats[exclusion] += 1;
    return undefined;
  }

  #grant(claim: Claim): void {
    const { segment, vtep, port } = claim;
    const mac = parseMac(claim.mac);
    const isAdded = port === undefined ? this.#addVtep(vtep) : this.#addPort(port, segment, mac);
    if (!isAdded) {
      this.#stats.refused += 1;
      return;
    }
    // Port and VTEP are added even if the endpoint loses its MAC below: its frames are then counted
    // as spoofed rather than as coming from an unknown port or VTEP.
    if (port === undefined) {
      const key = vtepKey(vtep);
      segment.flood.add(key);
      segment.senders.add(vtep.address);
      // If two nodes claim one VTEP, the node with the older endpoint gets it.
      if (needsKeys(segment) && !this.#encryptedPeers.has(key))
        this.#encryptedPeers.set(key, claim.owner);
    }
    if (mac === undefined || segment.fdb.has(mac)) {
      this.#stats.macConflicts += 1;
    } else if (this.#fdbSize >= FDB_ENTRIES_MAX) {
      this.#stats.refused += 1;
    } else {
      this.#fdbSize += 1;
      segment.fdb.set(mac, createFdbEntry(claim, vtepKey(vtep), port?.id));
      const addresses = claim.addresses.filter((cidr) => this.#addNeighbor(segment, cidr, mac));
      addTask(segment, claim, mac, addresses);
    }
  }

  /**
   * Tasks of dead nodes are drained: they get no new flows, but existing ones stay, since the node may
   * only be unreachable for a while. A task whose address has passed to another identity is left out.
   */
  #drainDeadTasks(): void {
    const dead = new Set(
      this.#inputs.members.filter(({ state }) => state === 'dead').map(({ id }) => id),
    );
    for (const { owner, record } of this.#inputs.endpoints) {
      const segment = this.#segments.get(record.networkId);
      const mac = parseMac(record.mac);
      if (!dead.has(owner) || segment?.vni !== record.vni || mac === undefined) continue;
      if (hasOtherIdentity(segment.fdb.get(mac), parseMac(record.identityMac ?? ''))) continue;
      const task = { service: record.service, state: 'draining', port: undefined } as const;
      addTask(segment, task, mac, record.addresses);
    }
  }

  #addService({ id, vips, balance }: OverlayService): void {
    for (const { networkId, address } of vips) {
      const segment = this.#segments.get(networkId);
      if (segment === undefined) continue;
      const text = canonicalVip(address);
      if (text === undefined || segment.neighbors.has(text)) {
        this.#stats.addressConflicts += 1;
        continue;
      }
      if (this.#vipsSize >= VIPS_MAX) {
        this.#stats.refused += 1;
        continue;
      }
      this.#vipsSize += 1;
      // ARP and neighbour discovery for the VIP are answered from here.
      segment.neighbors.set(text, VIP_MAC);
      const vip = segment.vips.get(id);
      const addresses = [...(vip?.addresses ?? []), text];
      const backends = vip?.backends ?? backendsOf(segment.tasks.get(id) ?? [], balance);
      segment.vips.set(id, { addresses, balance, backends });
    }
  }

  #addVtep(vtep: VtepAddress): boolean {
    const key = vtepKey(vtep);
    if (key === this.#selfKey || this.#vteps.has(key)) return true;
    if (this.#vteps.size >= VTEPS_MAX || parseAddress(vtep.address) === undefined) return false;
    this.#vteps.set(key, { address: vtep.address, udpPort: vtep.udpPort });
    return true;
  }

  #addPort(port: LocalPort, segment: SegmentDraft, mac: Mac | undefined): boolean {
    if (mac === undefined || this.#ports.size >= PORTS_MAX || this.#ports.has(port.id))
      return false;
    this.#ports.set(port.id, { vni: segment.vni, mac, isTrusted: port.isTrusted === true });
    return true;
  }

  /** @returns Whether the address was assigned to the endpoint. */
  #addNeighbor(segment: SegmentDraft, cidr: string, mac: Mac): boolean {
    const address = addressIn(segment, cidr);
    if (address === undefined) {
      this.#stats.addressInvalid += 1;
      return false;
    }
    if (segment.neighbors.has(address)) this.#stats.addressConflicts += 1;
    else if (this.#neighborsSize >= NEIGHBORS_MAX) this.#stats.refused += 1;
    else {
      this.#neighborsSize += 1;
      segment.neighbors.set(address, mac);
      return true;
    }
    return false;
  }

  #addStatic(vtep: StaticVtep): void {
    const key = vtepKey(vtep);
    const segment = [...this.#segments.values()].find(({ vni }) => vni === vtep.vni);
    if (segment === undefined) {
      this.#stats.networkUnknown += 1;
      return;
    }
    // Such a VTEP has no encryption keys.
    if (segment.isEncrypted) {
      this.#stats.staticUnsealed += 1;
      return;
    }
    if (key === this.#selfKey || !this.#addVtep(vtep)) {
      this.#stats.refused += 1;
      return;
    }
    segment.senders.add(vtep.address);
    if (vtep.flood) segment.flood.add(key);
    for (const text of vtep.macs) {
      const mac = parseMac(text);
      if (mac === undefined || segment.fdb.has(mac)) this.#stats.macConflicts += 1;
      else if (this.#fdbSize >= FDB_ENTRIES_MAX) this.#stats.refused += 1;
      else {
        this.#fdbSize += 1;
        segment.fdb.set(mac, { vtep: key, port: undefined, isStatic: true });
      }
    }
  }

  #finish(draft: SegmentDraft): Segment {
    const { flood, senders, vni, mtuBytes, isIngress, isEncrypted, fdb, neighbors, vips } = draft;
    const floodList = [...flood].sort().slice(0, FLOOD_MAX);
    this.#stats.refused += flood.size - floodList.length;
    const rest = { fdb, neighbors, floodList, senders: [...senders].sort(), vips };
    const { multicastMbit } = draft;
    return {
      vni,
      mtuBytes,
      isIngress,
      isEncrypted,
      ...(draft.isSwitching && { isSwitching: true }),
      ...(multicastMbit && { multicastMbit }),
      ...rest,
    };
  }
}

function addTask(
  segment: SegmentDraft,
  { service, state, isFailing, port }: Pick<Claim, 'service' | 'state' | 'isFailing' | 'port'>,
  mac: Mac,
  cidrs: readonly string[],
): void {
  if (service === undefined) return;
  const addresses = cidrs.flatMap((cidr) => addressIn(segment, cidr) ?? []);
  const isLocal = port !== undefined;
  const { taskId: id, slot } = service;
  const task = { id, slot, state, isFailing: isFailing === true, isLocal, mac, addresses };
  const tasks = segment.tasks.get(service.id);
  if (tasks === undefined) segment.tasks.set(service.id, [task]);
  else tasks.push(task);
}

/** Returns one backend per task. If a task has several endpoints, the first is used. */
function backendsOf(tasks: readonly Task[], balance: BalanceConfig): Vip['backends'] {
  const backends = new Map<string, VipBackend>();
  for (const task of [...tasks].sort((a, b) => compareText(a.id, b.id)))
    if (backends.size < BACKENDS_MAX && !backends.has(task.id))
      backends.set(task.id, backendOf(task, balance));
  return backends;
}

export function backendOf(task: Task, balance: BalanceConfig): VipBackend {
  const { id, slot, state, isFailing, isLocal, mac, addresses } = task;
  return {
    key: id,
    state,
    weight: balance.weights.get(slot) ?? 1,
    isLocal,
    ...(isFailing && { isFailing }),
    mac,
    address4: addresses.find((address) => !address.includes(':')),
    address6: addresses.find((address) => address.includes(':')),
  };
}

export type Seniority = Pick<Claim, 'createdAtMs' | 'owner' | 'mac' | 'addresses'>;

export function bySeniority(a: Seniority, b: Seniority): number {
  return (
    a.createdAtMs - b.createdAtMs ||
    compareText(a.owner, b.owner) ||
    compareText(a.mac, b.mac) ||
    compareText(a.addresses.join(), b.addresses.join())
  );
}

/** Returned in an array, for `flatMap`. */
function parseCidr(text: string): [[ipaddr.IPv4 | ipaddr.IPv6, number]] | undefined {
  // ipaddr.js tries IPv6 first, and throws inside for every IPv4 address.
  const family = text.includes(':') ? ipaddr.IPv6 : ipaddr.IPv4;
  try {
    return [family.parseCIDR(text)];
  } catch {
    return undefined;
  }
}

function isWithin(
  address: ipaddr.IPv4 | ipaddr.IPv6,
  [subnet, bits]: readonly [ipaddr.IPv4 | ipaddr.IPv6, number],
): boolean {
  return address.kind() === subnet.kind() && address.match([subnet, bits] as never);
}
