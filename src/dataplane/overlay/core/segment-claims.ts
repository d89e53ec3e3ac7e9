import { compareText, MultiMap, setOrDelete, setSorted } from '../../../base/collections.ts';
import type { BackendState } from '../../services/balance/backend-set.ts';
import type { BalanceConfig } from '../../services/balance/config.ts';
import { TaskSelection } from '../../services/balance/task-selection.ts';
import type { Mac } from '../../wire/ethernet.ts';
import type { DeriveStats, SegmentPlan } from './inputs.ts';
import type { TableWriter } from './table-writer.ts';
import {
  type FdbEntry,
  FLOOD_MAX,
  hasOtherIdentity,
  type PortEntry,
  VIP_MAC,
  type Vip,
  type VipBackend,
  type VtepAddress,
  type VtepKey,
} from './tables.ts';

/** The entries that an endpoint or a configured VTEP gets in a segment, unless a claim with precedence has them. */
export interface Claim {
  /** Decides where seniority does not. */
  readonly key: string;
  /** `seniority` is absent for configured VTEPs and tasks of dead nodes, which yield to all others. */
  readonly seniority?: Seniority;
  readonly remote?: { readonly key: VtepKey; readonly vtep: VtepAddress; readonly floods: boolean };
  /** Set for a local endpoint, whose `key` is the id of its port. */
  readonly port?: PortEntry;
  readonly fdb?: { readonly mac: Mac; readonly entry: FdbEntry };
  /** Set for the task of a dead node, which is a backend until another identity gets its MAC. */
  readonly suspended?: { readonly mac: Mac; readonly identityMac: Mac | undefined };
  /** Canonical. Granted only together with the MAC. */
  readonly addresses: readonly string[];
  readonly task?: Task & { readonly serviceId: string };
}

interface Seniority {
  readonly createdAtMs: number;
  readonly owner: string;
  readonly mac: string;
  readonly addresses: readonly string[];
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

type VipClaim = Omit<Vip, 'backends'>;

/** The claim with precedence, among those that are eligible. */
export function firstOf(
  claims: Iterable<Claim>,
  isEligible: (claim: Claim) => boolean = () => true,
): Claim | undefined {
  let first: Claim | undefined;
  for (const claim of claims)
    if (isEligible(claim) && (first === undefined || byPrecedence(claim, first) < 0)) first = claim;
  return first;
}

export function bySeniority(a: Seniority, b: Seniority): number {
  return (
    a.createdAtMs - b.createdAtMs ||
    compareText(a.owner, b.owner) ||
    compareText(a.mac, b.mac) ||
    compareText(a.addresses.join(), b.addresses.join())
  );
}

export function byPrecedence(a: Claim, b: Claim): number {
  const order =
    a.seniority && b.seniority
      ? bySeniority(a.seniority, b.seniority)
      : Number(a.seniority === undefined) - Number(b.seniority === undefined);
  return order || compareText(a.key, b.key);
}

/**
 * All claims in one segment, indexed by the entries that they compete for. A change marks these entries; `write`
 * decides each marked entry again from its current claims, so the result does not depend on the order of changes.
 */
export class SegmentClaims {
  readonly vni: number;
  #plan: SegmentPlan | undefined;
  readonly #byMac = new MultiMap<Mac, Claim>();
  readonly #bySuspendedMac = new MultiMap<Mac, Claim>();
  readonly #byAddress = new MultiMap<string, Claim>();
  readonly #bySender = new MultiMap<string, Claim>();
  readonly #byFloodedVtep = new MultiMap<VtepKey, Claim>();
  /** Sorted. */
  readonly #flooded: VtepKey[] = [];
  /** The key is the service id. */
  readonly #tasks = new Map<string, TaskSelection<Claim>>();
  readonly #vips = new Map<string, VipClaim>();
  readonly #servicesByVip = new MultiMap<string, string>();
  #marked = nothingMarked();

  constructor(vni: number) {
    this.vni = vni;
  }

  /** Returns `undefined` if the segment was removed. */
  get plan(): SegmentPlan | undefined {
    return this.#plan;
  }

  setPlan(plan: SegmentPlan | undefined): void {
    this.#plan = plan;
    this.#marked.isHead = true;
  }

  setClaim(claim: Claim, isPresent: boolean): void {
    const { remote, fdb, suspended, addresses } = claim;
    if (remote !== undefined) {
      this.#bySender.set(remote.vtep.address, claim, isPresent);
      this.#marked.senders.add(remote.vtep.address);
    }
    if (remote?.floods === true) {
      this.#byFloodedVtep.set(remote.key, claim, isPresent);
      this.#marked.flooded.add(remote.key);
    }
    for (const address of addresses) {
      this.#byAddress.set(address, claim, isPresent);
      this.#marked.addresses.add(address);
    }
    if (fdb !== undefined) {
      this.#byMac.set(fdb.mac, claim, isPresent);
      this.#marked.macs.add(fdb.mac);
    }
    if (suspended !== undefined) {
      this.#bySuspendedMac.set(suspended.mac, claim, isPresent);
      this.#marked.macs.add(suspended.mac);
    }
    this.#setTask(claim, isPresent);
  }

  setVips(serviceId: string, claim: VipClaim | undefined): void {
    const before = this.#vips.get(serviceId)?.addresses ?? [];
    const after = claim?.addresses ?? [];
    for (const address of [...before, ...after]) {
      this.#servicesByVip.set(address, serviceId, after.includes(address));
      this.#marked.addresses.add(address);
    }
    setOrDelete(this.#vips, serviceId, claim);
    this.#marked.vips.add(serviceId);
  }

  write(writer: TableWriter): void {
    const { vni, plan } = this;
    if (plan === undefined) {
      writer.removeSegment(vni);
      return;
    }
    this.#markDependents();
    const { isHead, macs, addresses, senders, vips, tasks } = this.#marked;
    this.#marked = nothingMarked();
    const { subnets: _, ...settings } = plan;
    if (isHead) writer.setSegment({ ...settings, floodList: this.#flooded.slice(0, FLOOD_MAX) });
    for (const address of senders) writer.setSender(vni, address, this.#bySender.has(address));
    for (const mac of macs) writer.setFdb(vni, mac, firstOf(this.#byMac.get(mac))?.fdb?.entry);
    for (const address of addresses) writer.setNeighbor(vni, address, this.#macAt(address));
    for (const id of vips) writer.setVip(vni, id, this.#vipOf(id));
    for (const [id, selection] of tasks) {
      const changed = selection.takeChanged();
      const balance = this.#vips.get(id)?.balance;
      if (balance !== undefined && !vips.has(id))
        for (const key of changed)
          writer.setBackend(vni, id, key, this.#backendOf(id, key, balance));
      if (selection.ids.length === 0) this.#tasks.delete(id);
    }
  }

  countConflicts(stats: DeriveStats): void {
    stats.refused += Math.max(0, this.#byFloodedVtep.size - FLOOD_MAX);
    const addresses = [...this.#vips.values()].flatMap((claim) => claim.addresses);
    for (const mac of this.#byMac.keys()) {
      const claims = this.#byMac.get(mac);
      stats.macConflicts += claims.size - 1;
      const first = firstOf(claims) as Claim;
      stats.addressInvalid += (first.seniority?.addresses.length ?? 0) - first.addresses.length;
      addresses.push(...first.addresses);
    }
    stats.addressConflicts += addresses.length - new Set(addresses).size;
  }

  /** A MAC decides about the addresses of its claims, and an address about backends and VIPs. */
  #markDependents(): void {
    const { macs, addresses, vips, flooded } = this.#marked;
    for (const key of flooded)
      if (setSorted(this.#flooded, key, this.#byFloodedVtep.has(key))) this.#marked.isHead = true;
    for (const mac of macs) {
      const first = firstOf(this.#byMac.get(mac));
      for (const claim of this.#byMac.get(mac)) {
        this.#setTask(claim, claim === first);
        for (const address of claim.addresses) addresses.add(address);
      }
      for (const claim of this.#bySuspendedMac.get(mac))
        this.#setTask(claim, !hasOtherIdentity(first?.fdb?.entry, claim.suspended?.identityMac));
    }
    for (const address of addresses) {
      for (const claim of this.#byAddress.get(address)) this.#setTask(claim, this.#hasMac(claim));
      for (const serviceId of this.#servicesByVip.get(address)) vips.add(serviceId);
    }
  }

  #setTask(claim: Claim, isPresent: boolean): void {
    if (claim.task === undefined) return;
    const { serviceId, id } = claim.task;
    const selection = this.#tasks.getOrInsertComputed(serviceId, () => new TaskSelection<Claim>());
    selection.set(id, claim, isPresent);
    this.#marked.tasks.set(serviceId, selection);
  }

  #hasMac(claim: Claim): boolean {
    return claim.fdb !== undefined && firstOf(this.#byMac.get(claim.fdb.mac)) === claim;
  }

  #endpointAt(address: string): Claim | undefined {
    return firstOf(this.#byAddress.get(address), (claim) => this.#hasMac(claim));
  }

  #macAt(address: string): Mac | undefined {
    const mac = this.#endpointAt(address)?.fdb?.mac;
    return mac ?? (this.#servicesByVip.has(address) ? VIP_MAC : undefined);
  }

  #vipOf(serviceId: string): Vip | undefined {
    const claim = this.#vips.get(serviceId);
    const addresses = new Set(claim?.addresses)
      .values()
      .filter(
        (address) =>
          this.#endpointAt(address) === undefined &&
          this.#servicesByVip
            .get(address)
            .values()
            .every((other) => serviceId <= other),
      )
      .toArray();
    if (claim === undefined || addresses.length === 0) return undefined;
    const backends = new Map<string, VipBackend>();
    for (const id of this.#tasks.get(serviceId)?.ids ?? [])
      setOrDelete(backends, id, this.#backendOf(serviceId, id, claim.balance));
    return { addresses, balance: claim.balance, backends };
  }

  #backendOf(serviceId: string, taskId: string, balance: BalanceConfig): VipBackend | undefined {
    const selection = this.#tasks.get(serviceId);
    const claim = selection?.isSelected(taskId)
      ? firstOf(selection.endpointsOf(taskId))
      : undefined;
    if (claim?.task === undefined) return undefined;
    if (claim.fdb === undefined) return backendOf(claim.task, balance);
    const addresses = claim.addresses.filter((address) => this.#endpointAt(address) === claim);
    return backendOf({ ...claim.task, addresses }, balance);
  }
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

function nothingMarked() {
  return {
    isHead: false,
    flooded: new Set<VtepKey>(),
    senders: new Set<string>(),
    macs: new Set<Mac>(),
    addresses: new Set<string>(),
    /** The key is the service id. */
    vips: new Set<string>(),
    tasks: new Map<string, TaskSelection<Claim>>(),
  };
}
