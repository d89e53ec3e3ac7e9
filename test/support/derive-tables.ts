import { compareText } from '../../src/base/collections.ts';
import { createFdbEntry, exclusionOf } from '../../src/dataplane/overlay/core/claims.ts';
import {
  addressIn,
  canonicalVip,
  type DeriveStats,
  type LocalPort,
  needsKeys,
  noStats,
  type OverlayInputs,
  type OverlayService,
  type OwnerState,
  planSegments,
  type SegmentPlan,
  type StaticVtep,
  selectOwnAddresses,
} from '../../src/dataplane/overlay/core/inputs.ts';
import {
  backendOf,
  bySeniority,
  type Task,
} from '../../src/dataplane/overlay/core/segment-claims.ts';
import {
  type FdbEntry,
  FLOOD_MAX,
  hasOtherIdentity,
  type PortEntry,
  type Segment,
  TABLE_LIMITS,
  type TableLimits,
  type Tables,
  VIP_MAC,
  type Vip,
  type VipBackend,
  type VtepAddress,
  type VtepKey,
  vtepKey,
} from '../../src/dataplane/overlay/core/tables.ts';
import {
  type EndpointRecord,
  endpointStateOf,
} from '../../src/dataplane/overlay/wire/endpoint-record.ts';
import {
  BACKENDS_MAX,
  type BackendState,
} from '../../src/dataplane/services/balance/backend-set.ts';
import type { BalanceConfig } from '../../src/dataplane/services/balance/config.ts';
import { parseAddress } from '../../src/dataplane/wire/address.ts';
import { type Mac, parseMac } from '../../src/dataplane/wire/ethernet.ts';

export interface DerivedTables {
  readonly tables: Tables;
  readonly stats: Readonly<DeriveStats>;
}

/** The reference for `IncrementalTables`, which describes the rules: computes the tables in one pass over all inputs. */
export function deriveTables(inputs: OverlayInputs, limits = TABLE_LIMITS): DerivedTables {
  return new Derivation(inputs, limits).run();
}

interface SegmentDraft extends SegmentPlan {
  readonly fdb: Map<Mac, FdbEntry>;
  readonly neighbors: Map<string, Mac>;
  readonly flood: Set<VtepKey>;
  readonly senders: Set<string>;
  /** The key is the service id. */
  readonly tasks: Map<string, Task[]>;
  readonly vips: Map<string, Vip>;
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
  /** The room that is left. VTEPs are counted by `#vteps`. */
  readonly #room: TableLimits;
  readonly #stats: DeriveStats = noStats();

  constructor(inputs: OverlayInputs, limits: TableLimits) {
    this.#room = { ...limits };
    this.#inputs = inputs;
    this.#selfKey = vtepKey(inputs.self.vtep);
  }

  run(): DerivedTables {
    this.#draftSegments();
    const services = this.#inputs.services ?? [];
    const admitted = services.map(({ vips }) =>
      this.#admit({ vips: vips.length, neighbors: vips.length }),
    );
    for (const claim of this.#claims().sort(bySeniority)) this.#grant(claim);
    for (const vtep of this.#inputs.staticVteps) this.#addStatic(vtep);
    this.#drainDeadTasks();
    for (const [i, service] of services.entries()) this.#addService(service, admitted[i] === true);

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
    if (port !== undefined && mac === undefined) {
      this.#stats.refused += 1;
      return;
    }
    const neighbors = claim.addresses.filter((cidr) => addressIn(segment, cidr)).length;
    const demand = { macs: 1, neighbors, ports: port === undefined ? 0 : 1 };
    if (!this.#admit(demand, port === undefined ? vtep : undefined)) return;
    if (port !== undefined && mac !== undefined)
      this.#ports.set(port.id, { vni: segment.vni, mac, isTrusted: port.isTrusted === true });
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
    } else {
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

  #addService({ id, vips, balance }: OverlayService, isAdmitted: boolean): void {
    for (const { networkId, address } of vips) {
      const segment = this.#segments.get(networkId);
      if (segment === undefined) continue;
      const text = canonicalVip(address);
      if (text !== undefined && !isAdmitted) continue;
      if (text === undefined || segment.neighbors.has(text)) {
        this.#stats.addressConflicts += 1;
        continue;
      }
      // ARP and neighbour discovery for the VIP are answered from here.
      segment.neighbors.set(text, VIP_MAC);
      const vip = segment.vips.get(id);
      const addresses = [...(vip?.addresses ?? []), text];
      const backends = vip?.backends ?? backendsOf(segment.tasks.get(id) ?? [], balance);
      segment.vips.set(id, { addresses, balance, backends });
    }
  }

  /** Takes the room for an input and adds its VTEP, or counts the input as refused. */
  #admit(demand: Partial<TableLimits>, vtep?: VtepAddress): boolean {
    const needs = Object.entries(demand) as [keyof TableLimits, number][];
    const isNew = vtep !== undefined && !this.#vteps.has(vtepKey(vtep));
    const lacksRoom = needs.some(([table, count]) => count > this.#room[table]);
    if (lacksRoom || (isNew && this.#vteps.size >= this.#room.vteps)) {
      this.#stats.refused += 1;
      return false;
    }
    for (const [table, count] of needs) this.#room[table] -= count;
    if (isNew) this.#vteps.set(vtepKey(vtep), { address: vtep.address, udpPort: vtep.udpPort });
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
    else {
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
    if (key === this.#selfKey || parseAddress(vtep.address) === undefined) {
      this.#stats.refused += 1;
      return;
    }
    if (!this.#admit({ macs: vtep.macs.length }, vtep)) return;
    segment.senders.add(vtep.address);
    if (vtep.flood) segment.flood.add(key);
    for (const text of vtep.macs) {
      const mac = parseMac(text);
      if (mac === undefined || segment.fdb.has(mac)) this.#stats.macConflicts += 1;
      else segment.fdb.set(mac, { vtep: key, port: undefined, isStatic: true });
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
