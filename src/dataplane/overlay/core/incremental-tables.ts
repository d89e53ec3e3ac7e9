import { compareText, MultiMap, setOrDelete } from '../../../base/collections.ts';
import { type Claims, claimsOfPort, claimsOfRecord, claimsOfStaticVtep } from './claims.ts';
import {
  canonicalVip,
  type DeriveStats,
  type LocalPort,
  needsKeys,
  noStats,
  type OverlayInputs,
  type OverlayNetwork,
  type OverlayService,
  type OwnerState,
  planSegments,
  type StaticVtep,
  selectOwnAddresses,
} from './inputs.ts';
import { byPrecedence, type Claim, firstOf, SegmentClaims } from './segment-claims.ts';
import { TableUsage } from './table-usage.ts';
import { type TablesChange, TableWriter } from './table-writer.ts';
import { type PortEntry, TABLE_LIMITS, type TableLimits, type VtepKey, vtepKey } from './tables.ts';

export type NodeSettings = Pick<
  OverlayInputs,
  'self' | 'family' | 'underlayMtuBytes' | 'staticVteps'
>;

type Endpoint = OverlayInputs['endpoints'][number];

interface Placed {
  readonly segment: SegmentClaims | undefined;
  readonly claims: Claims;
}

/**
 * Derives FDB, neighbours, flood lists and VIPs from the cluster's state, at a cost that depends on the change and not
 * on the size of the tables. Nothing is learned from packets, and the order of changes does not matter: all nodes with
 * the same inputs have the same tables. In all setters `undefined` removes the input.
 *
 * - Conflicts: of two endpoints in a segment with the same MAC or address, the older one gets it (then the smaller node
 *   id, MAC, addresses). Configured VTEPs only get MACs that no endpoint has.
 * - Overflow: services get room first, by their ids, then endpoints, the oldest first, then configured VTEPs. An input
 *   whose entries do not all fit is refused as a whole. While one is refused, each change sorts all inputs.
 *
 * `deriveTables` in test/support is the reference: it computes the same tables at once.
 */
export class IncrementalTables {
  #settings: NodeSettings;
  #selfKey: VtepKey;
  readonly #writer = new TableWriter();
  readonly #limits: TableLimits;

  #ownAddresses: readonly string[] = [];
  #networkCount = 0;
  readonly #members = new Map<string, OwnerState>();
  readonly #endpoints = new Map<string, Endpoint>();
  readonly #ports = new Map<string, LocalPort>();
  readonly #services = new Map<string, OverlayService>();
  readonly #endpointsByOwner = new MultiMap<string, string>();
  readonly #endpointsByNetwork = new MultiMap<string, string>();
  readonly #servicesByNetwork = new MultiMap<string, string>();

  readonly #segmentsByVni = new Map<number, SegmentClaims>();
  readonly #segmentsByNetwork = new Map<string, SegmentClaims>();
  /** The key combines kind and key of the input. */
  readonly #placed = new Map<string, Placed>();
  readonly #byVtep = new MultiMap<VtepKey, Claim>();
  readonly #byEncryptedVtep = new MultiMap<VtepKey, Claim>();
  /** Counts all inputs, also the refused ones. */
  readonly #usage: TableUsage;
  /** The inputs for which the tables have no room. Their claims are in no segment. */
  #refused = new Set<OverlayService | Placed>();

  readonly #markedSegments = new Set<SegmentClaims>();
  readonly #markedVteps = new Set<VtepKey>();
  readonly #markedPorts = new Map<string, PortEntry | undefined>();
  #own: ReturnType<typeof selectOwnAddresses>;

  constructor(settings: NodeSettings, limits = TABLE_LIMITS) {
    this.#limits = limits;
    this.#usage = new TableUsage(limits);
    this.#settings = settings;
    this.#selfKey = vtepKey(settings.self.vtep);
    this.#own = selectOwnAddresses({ ...settings, ownAddresses: [] });
    this.setNetworks([]);
  }

  /** This node's VTEP has a new address. */
  move(address: string): void {
    const { id, vtep } = this.#settings.self;
    this.#settings = { ...this.#settings, self: { id, vtep: { ...vtep, address } } };
    this.#selfKey = vtepKey(this.#settings.self.vtep);
    this.setOwnAddresses(this.#ownAddresses);
    for (const key of this.#endpoints.keys()) this.#placeEndpoint(key);
    for (const [key, port] of this.#ports) this.setPort(key, port);
    for (const [i, other] of this.#settings.staticVteps.entries()) this.#placeStatic(i, other);
  }

  setOwnAddresses(ownAddresses: readonly string[]): void {
    this.#ownAddresses = ownAddresses;
    this.#own = selectOwnAddresses({ ...this.#settings, ownAddresses });
  }

  setNetworks(networks: readonly OverlayNetwork[]): void {
    this.#networkCount = networks.length;
    const plans = planSegments({ ...this.#settings, networks });
    const changed = new Set([...this.#segmentsByNetwork.keys(), ...plans.keys()])
      .values()
      .filter(
        (id) =>
          JSON.stringify(this.#segmentsByNetwork.get(id)?.plan) !== JSON.stringify(plans.get(id)),
      )
      .toArray();
    // All removals first: a VNI may pass from one network to another.
    for (const id of changed) {
      const segment = this.#segmentsByNetwork.get(id);
      if (segment === undefined) continue;
      for (const service of this.#servicesByNetwork.get(id)) segment.setVips(service, undefined);
      segment.setPlan(undefined);
      this.#markedSegments.add(segment);
      this.#segmentsByNetwork.delete(id);
    }
    for (const id of changed) {
      const plan = plans.get(id);
      if (plan !== undefined) {
        const segment = this.#segmentsByVni.getOrInsertComputed(
          plan.vni,
          () => new SegmentClaims(plan.vni),
        );
        segment.setPlan(plan);
        this.#markedSegments.add(segment);
        this.#segmentsByNetwork.set(id, segment);
      }
      for (const key of this.#endpointsByNetwork.get(id)) this.#placeEndpoint(key);
      for (const service of this.#servicesByNetwork.get(id)) this.#placeVips(service, id);
      for (const port of this.#ports.values())
        if (port.networkId === id) this.setPort(port.id, port);
    }
    for (const [i, vtep] of this.#settings.staticVteps.entries()) this.#placeStatic(i, vtep);
  }

  setMember(id: string, state: OwnerState | undefined): void {
    setOrDelete(this.#members, id, state);
    for (const key of this.#endpointsByOwner.get(id)) this.#placeEndpoint(key);
  }

  /** @param endpoint A decoded record of another node. */
  setEndpoint(key: string, endpoint: Endpoint | undefined): void {
    this.#indexEndpoint(key, false);
    setOrDelete(this.#endpoints, key, endpoint);
    this.#indexEndpoint(key, true);
    this.#placeEndpoint(key);
  }

  setPort(id: string, port: LocalPort | undefined): void {
    setOrDelete(this.#ports, id, port);
    const segment = port && this.#segmentsByNetwork.get(port.networkId);
    const claims = port && claimsOfPort(id, port, segment?.plan, this.#settings.self);
    this.#place(`port ${id}`, claims && { segment, claims });
  }

  setService(id: string, service: OverlayService | undefined): void {
    const before = this.#services.get(id)?.vips.map(({ networkId }) => networkId) ?? [];
    const after = service?.vips.map(({ networkId }) => networkId) ?? [];
    this.#replace(this.#services, id, service);
    for (const networkId of new Set([...before, ...after])) {
      this.#servicesByNetwork.set(networkId, id, after.includes(networkId));
      this.#placeVips(id, networkId);
    }
  }

  /** Returns the result of all changes since the last call. */
  takeChange(): TablesChange {
    if (!this.#usage.fits || this.#refused.size > 0) this.#refuseOverflow();
    this.#writeMarked();
    return this.#writer.take();
  }

  /** Visits all claims. */
  stats(): Readonly<DeriveStats> {
    const stats = noStats();
    stats.refused = this.#own.refused + this.#networkCount - this.#segmentsByNetwork.size;
    stats.refused += this.#refused.size;
    for (const { claims } of this.#placed.values())
      for (const claim of claims) if (typeof claim === 'string') stats[claim] += 1;
    for (const segment of this.#segmentsByNetwork.values()) segment.countConflicts(stats);
    for (const { vips } of this.#services.values())
      for (const { networkId, address } of vips)
        if (this.#segmentsByNetwork.has(networkId) && canonicalVip(address) === undefined)
          stats.addressConflicts += 1;
    return stats;
  }

  #indexEndpoint(key: string, isPresent: boolean): void {
    const endpoint = this.#endpoints.get(key);
    if (endpoint === undefined) return;
    this.#endpointsByOwner.set(endpoint.owner, key, isPresent);
    this.#endpointsByNetwork.set(endpoint.record.networkId, key, isPresent);
  }

  #placeEndpoint(key: string): void {
    const endpoint = this.#endpoints.get(key);
    const segment = endpoint && this.#segmentsByNetwork.get(endpoint.record.networkId);
    const state = endpoint && this.#members.get(endpoint.owner);
    const claims = endpoint && claimsOfRecord(key, endpoint, state, segment?.plan, this.#selfKey);
    this.#place(`record ${key}`, claims && { segment, claims });
  }

  #placeStatic(position: number, vtep: StaticVtep): void {
    // Keys are compared as text.
    const key = String(position).padStart(10, '0');
    const segment = this.#segmentsByVni.get(vtep.vni);
    const claims = claimsOfStaticVtep(key, vtep, segment?.plan, this.#selfKey);
    this.#place(`static ${key}`, { segment, claims });
  }

  #placeVips(serviceId: string, networkId: string): void {
    const segment = this.#segmentsByNetwork.get(networkId);
    if (segment === undefined) return;
    const service = this.#services.get(serviceId);
    const { vips = [], balance } = service && !this.#refused.has(service) ? service : {};
    const addresses = vips
      .filter((vip) => vip.networkId === networkId)
      .flatMap(({ address }) => canonicalVip(address) ?? []);
    segment.setVips(
      serviceId,
      balance && addresses.length > 0 ? { addresses, balance } : undefined,
    );
    this.#markedSegments.add(segment);
  }

  #place(input: string, placed: Placed | undefined): void {
    this.#setClaims(this.#placed.get(input), false);
    this.#replace(this.#placed, input, placed);
    this.#setClaims(placed, true);
  }

  /** A new input counts as admitted until `takeChange`. */
  #replace<Input extends OverlayService | Placed>(
    inputs: Map<string, Input>,
    key: string,
    input: Input | undefined,
  ): void {
    const before = inputs.get(key);
    if (before !== undefined) {
      this.#usage.add(before, -1);
      this.#refused.delete(before);
    }
    if (input !== undefined) this.#usage.add(input, 1);
    setOrDelete(inputs, key, input);
  }

  /** Decides again which inputs are refused, and withdraws or restores their claims. */
  #refuseOverflow(): void {
    const services = [...this.#services.values()].sort((a, b) => compareText(a.id, b.id));
    const placed = this.#placed
      .values()
      .filter(({ claims }) => typeof claims[0] === 'object')
      .toArray()
      .sort((a, b) => byPrecedence(a.claims[0] as Claim, b.claims[0] as Claim));
    const usage = new TableUsage(this.#limits);
    const before = this.#refused;
    this.#refused = new Set([...services, ...placed].filter((input) => !usage.admit(input)));
    for (const input of [...before, ...this.#refused]) {
      if (before.has(input) === this.#refused.has(input)) continue;
      if ('claims' in input) this.#setClaims(input, before.has(input));
      else for (const { networkId } of input.vips) this.#placeVips(input.id, networkId);
    }
  }

  #setClaims(placed: Placed | undefined, isPresent: boolean): void {
    if (placed?.segment === undefined) return;
    const { segment, claims } = placed;
    for (const claim of claims) {
      if (typeof claim === 'string') continue;
      segment.setClaim(claim, isPresent);
      this.#markedSegments.add(segment);
      if (claim.port) this.#markedPorts.set(claim.key, isPresent ? claim.port : undefined);
      if (claim.remote === undefined) continue;
      const { key } = claim.remote;
      this.#byVtep.set(key, claim, isPresent);
      this.#byEncryptedVtep.set(key, claim, isPresent && needsKeys(segment.plan));
      this.#markedVteps.add(key);
    }
  }

  #writeMarked(): void {
    const writer = this.#writer;
    writer.setOwnAddresses(this.#own.ownAddresses);
    for (const key of this.#markedVteps) {
      const [claim] = this.#byVtep.get(key);
      writer.setVtep(key, claim?.remote?.vtep);
      writer.setEncryptedPeer(key, firstOf(this.#byEncryptedVtep.get(key))?.seniority?.owner);
    }
    for (const [id, port] of this.#markedPorts) writer.setPort(id, port);
    for (const segment of this.#markedSegments) {
      segment.write(writer);
      if (segment.plan === undefined) this.#segmentsByVni.delete(segment.vni);
    }
    this.#markedVteps.clear();
    this.#markedPorts.clear();
    this.#markedSegments.clear();
  }
}
