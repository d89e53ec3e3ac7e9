import type { PacketIo } from '../../core/packet-io.ts';
import type { BackendEntry } from '../../services/balance/backend-set.ts';
import type { BalanceConfig } from '../../services/balance/config.ts';
import { PORTS_MAX, type SegmentSettings, VTEPS_MAX } from './tables.ts';

/** An address as four big-endian 32-bit words, IPv4 mapped into IPv6. */
export type AddressWords = readonly [number, number, number, number];

/**
 * Changes to the packet thread's tables, as a message to it. Removals are applied before additions,
 * all of them between two batches.
 */
export interface TablesUpdate {
  readonly fdbRemoved: readonly { readonly vni: number; readonly mac: number }[];
  readonly neighborsRemoved: readonly { readonly vni: number; readonly address: AddressWords }[];
  readonly sendersRemoved: readonly { readonly vni: number; readonly address: AddressWords }[];
  readonly portsRemoved: readonly number[];
  readonly vipsRemoved: readonly { readonly vni: number; readonly serviceId: string }[];
  readonly segmentsRemoved: readonly number[];
  readonly vtepsRemoved: readonly number[];
  /** `undefined`: unchanged. */
  readonly ownAddresses: readonly AddressWords[] | undefined;
  readonly vtepsSet: readonly VtepSet[];
  readonly segmentsSet: readonly SegmentSet[];
  readonly portsSet: readonly PortSet[];
  readonly fdbSet: readonly FdbSet[];
  readonly neighborsSet: readonly {
    readonly vni: number;
    readonly address: AddressWords;
    readonly mac: number;
  }[];
  readonly sendersSet: readonly { readonly vni: number; readonly address: AddressWords }[];
  readonly vipsSet: readonly VipSet[];
  /** These changes concern services that are not in `vipsSet`. */
  readonly backendsChanged: readonly BackendsChange[];
}

export interface BackendsChange {
  readonly vni: number;
  readonly serviceId: string;
  /** Keys. */
  readonly removed: readonly string[];
  readonly set: readonly VipBackendSet[];
}

/** Replaces all virtual addresses and backends of a service in one segment. */
export interface VipSet {
  readonly vni: number;
  readonly serviceId: string;
  readonly addresses: readonly AddressWords[];
  readonly balance: BalanceConfig;
  readonly backends: readonly VipBackendSet[];
}

export interface VipBackendSet extends BackendEntry {
  readonly mac: number;
  readonly words4: AddressWords | undefined;
  readonly words6: AddressWords | undefined;
}

export interface VtepSet {
  readonly index: number;
  readonly address: string;
  readonly udpPort: number;
  readonly words: AddressWords;
}

export interface SegmentSet extends SegmentSettings {
  /** VTEP indexes. */
  readonly floodList: readonly number[];
}

export interface PortSet {
  readonly index: number;
  readonly vni: number;
  readonly mac: number;
  readonly isTrusted: boolean;
}

export interface FdbSet {
  readonly vni: number;
  readonly mac: number;
  /** Index of the local port, or -1. */
  readonly port: number;
  /** Index of the VTEP if `port` is -1. */
  readonly vtep: number;
  /** The endpoint's identity MAC, or `mac` if it has none. */
  readonly identityMac: number;
}

/** Updates the driver's VTEP addresses; called together with `Vtep.apply`, between two batches. */
export function programVteps(
  update: TablesUpdate,
  io: Pick<PacketIo, 'setVtep' | 'removeVtep'>,
): void {
  for (const index of update.vtepsRemoved) io.removeVtep(index);
  for (const { index, address, udpPort } of update.vtepsSet) io.setVtep(index, address, udpPort);
}

// Upper bounds of the indexes: twice the entries, because freed indexes are not reused at once.
export const VTEP_INDEXES_MAX = VTEPS_MAX * 2;
export const PORT_INDEXES_MAX = PORTS_MAX * 2;
/** The driver's port for frames that a lane has decrypted and the programs have punted. */
export const LANE_PORT = PORT_INDEXES_MAX;
