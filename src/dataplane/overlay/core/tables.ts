import type { BackendEntry } from '../../services/balance/backend-set.ts';
import type { BalanceConfig } from '../../services/balance/config.ts';
import { formatMac, type Mac, macOf } from '../../wire/ethernet.ts';

// Limits over all segments. `IncrementalTables` decides what a full table refuses.
export const FDB_ENTRIES_MAX = 65_536;
export const NEIGHBORS_MAX = 131_072;
export const VTEPS_MAX = 8_192;
export const SEGMENTS_MAX = 4096;
export const PORTS_MAX = 4_096;
/** VTEPs that receive the broadcasts of one segment. */
export const FLOOD_MAX = 1_024;
/** Underlay addresses of this node. */
export const OWN_ADDRESSES_MAX = 256;
export const VIPS_MAX = 16_384;

export type TableLimits = typeof TABLE_LIMITS;
export const TABLE_LIMITS = {
  macs: FDB_ENTRIES_MAX,
  neighbors: NEIGHBORS_MAX,
  vteps: VTEPS_MAX,
  ports: PORTS_MAX,
  vips: VIPS_MAX,
};

/**
 * MAC of every VIP, and of the gateway through which tasks answer clients outside the overlay.
 * Locally administered; no endpoint is assigned it.
 */
export const VIP_MAC = macOf(0x0253, 0x484f_414c);
export const VIP_MAC_TEXT = formatMac(VIP_MAC);

/** Address and UDP port of a VTEP; several can share an address behind one NAT. */
export type VtepKey = string;

export interface VtepAddress {
  readonly address: string;
  readonly udpPort: number;
}

export function vtepKey({ address, udpPort }: VtepAddress): VtepKey {
  return `${address} ${udpPort}`;
}

export interface FdbEntry {
  /** This node's own VTEP for local ports. */
  readonly vtep: VtepKey;
  /** Id of the local port; `undefined` if the MAC is behind another VTEP. */
  readonly port: string | undefined;
  /** Configured on this node only; excluded from `tablesDigest`. */
  readonly isStatic: boolean;
  /** Replaces the MAC as the destination of frames between nodes. Absent for configured VTEPs. */
  readonly identityMac?: Mac;
}

export interface EndpointIdentity {
  readonly vni: number;
  readonly mac: number;
  readonly identityMac: number;
}

/** Returns whether frames to an endpoint would be sent to another, which has the `holder` entry for its MAC. */
export function hasOtherIdentity(
  holder: FdbEntry | undefined,
  identityMac: number | undefined,
): boolean {
  if (holder?.identityMac === undefined || identityMac === undefined) return false;
  return holder.identityMac !== identityMac;
}

/** Returns whether the tables give the endpoint's MAC to another identity. */
export function isSuperseded(tables: Tables, { vni, mac, identityMac }: EndpointIdentity): boolean {
  return hasOtherIdentity(tables.segments.get(vni)?.fdb.get(mac as Mac), identityMac);
}

/** A VXLAN segment: one network, identified by its VNI. */
export interface SegmentSettings {
  readonly vni: number;
  /** Largest IP packet that endpoints may send. */
  readonly mtuBytes: number;
  /** The ingress network: return paths to clients outside the overlay are learned. */
  readonly isIngress: boolean;
  /** Datagrams are sent encrypted. Those of the other kind are dropped, unless `isSwitching`. */
  readonly isEncrypted: boolean;
  /** Both plain and encrypted datagrams are accepted. */
  readonly isSwitching?: true;
  /** The limit of broadcast and multicast UDP, if the network sets one. */
  readonly multicastMbit?: number;
  /** Overrides the default of `copiesDscp`. */
  readonly dscpOption?: boolean;
}

export interface SegmentHead extends SegmentSettings {
  /** Remote VTEPs that receive broadcasts, sorted. */
  readonly floodList: readonly VtepKey[];
}

export interface Segment extends SegmentHead {
  readonly fdb: ReadonlyMap<Mac, FdbEntry>;
  /** The key is the address in canonical text. */
  readonly neighbors: ReadonlyMap<string, Mac>;
  /** Underlay addresses that may send into the segment, sorted. */
  readonly senders: readonly string[];
  /** The key is the service id. */
  readonly vips: ReadonlyMap<string, Vip>;
}

/** A task behind a VIP; its key is the task's id. */
export interface VipBackend extends BackendEntry {
  readonly mac: Mac;
  /** Canonical text. */
  readonly address4: string | undefined;
  readonly address6: string | undefined;
}

/** Virtual addresses of a service in one segment, and its backends. */
export interface Vip {
  readonly addresses: readonly string[];
  readonly balance: BalanceConfig;
  /** The key is that of the backend. */
  readonly backends: ReadonlyMap<string, VipBackend>;
}

export interface PortEntry {
  readonly vni: number;
  readonly mac: Mac;
  /** May send from any MAC: a bridge or a gateway, not a task. */
  readonly isTrusted: boolean;
}

/** Forwarding state of the packet thread, keyed by text; the data process assigns the indexes. */
export interface Tables {
  readonly segments: ReadonlyMap<number, Segment>;
  readonly vteps: ReadonlyMap<VtepKey, VtepAddress>;
  readonly ports: ReadonlyMap<string, PortEntry>;
  /** Node ids of the VTEPs that share an encrypted or switching segment with this node. */
  readonly encryptedPeers: ReadonlyMap<VtepKey, string>;
  /** This node's underlay addresses, sorted; a datagram from one of them is a loop. */
  readonly ownAddresses: readonly string[];
}

export const NO_TABLES: Tables = {
  segments: new Map(),
  vteps: new Map(),
  ports: new Map(),
  encryptedPeers: new Map(),
  ownAddresses: [],
};

/**
 * Digest of the tables that all nodes of a segment must agree on (FDB and neighbours, without static
 * entries), to compare nodes: 16 hex digits, not cryptographic.
 *
 * @param aliases Advertised addresses by those that stand for them on this node.
 */
export function tablesDigest(
  tables: Tables,
  vni: number,
  aliases?: ReadonlyMap<string, string>,
): string {
  const segment = tables.segments.get(vni);
  const lines: string[] = [];
  for (const [mac, { vtep, isStatic }] of segment?.fdb ?? []) {
    const advertised = vtep.replace(/\S+/, (address) => aliases?.get(address) ?? address);
    if (!isStatic) lines.push(`${mac} ${advertised}`);
  }
  for (const [address, mac] of segment?.neighbors ?? []) lines.push(`${address} ${mac}`);
  let a = 0x811c_9dc5;
  let b = 0x9747_b28c;
  for (const line of lines.sort()) {
    for (let i = 0; i <= line.length; i++) {
      // The line end is hashed too, as a separator.
      const character = i < line.length ? line.charCodeAt(i) : 10;
      a = Math.imul(a ^ character, 0x0100_0193);
      b = Math.imul((b << 5) ^ (b >>> 27) ^ character, 0x9e37_79b1);
    }
  }
  return [a, b].map((half) => (half >>> 0).toString(16).padStart(8, '0')).join('');
}
