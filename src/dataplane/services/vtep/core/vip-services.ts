import { OutcomeTable, type OutcomeTally } from '../../../../model/outcomes.ts';
import type {
  AddressWords,
  BackendsChange,
  VipBackendSet,
  VipSet,
} from '../../../overlay/core/diff.ts';
import { VIPS_MAX } from '../../../overlay/core/tables.ts';
import { WordTable } from '../../../overlay/core/word-table.ts';
import { macHigh, macLow } from '../../../wire/ethernet.ts';
import { type BalancedVip, listOutliers, VipBalancers } from '../../balance/vip-balancers.ts';
import type { VipOutliers } from '../../model.ts';

export interface VipBackendTarget {
  readonly words4: Int32Array | undefined;
  readonly words6: Int32Array | undefined;
  readonly macHigh: number;
  readonly macLow: number;
}

export interface VipService extends BalancedVip<VipBackendTarget> {
  /** Ejections of `balancer` that have been counted. */
  ejections: number;
  addresses: readonly AddressWords[];
}

/** Services with virtual addresses; flows refer to them by index. */
export class VipServices {
  readonly outcomes = new OutcomeTable('vip');
  readonly #balancers: VipBalancers<VipBackendSet, VipBackendTarget>;
  readonly #services: (VipService | undefined)[] = [];
  readonly #indexes = new Map<BalancedVip<VipBackendTarget> | undefined, number>();
  /** Maps segment slot and virtual address to the index of the service. */
  readonly #vips: WordTable;
  readonly #withOutliers = new Set<VipService>();
  #reportedOutliers = '[]';

  constructor(seed: number) {
    this.#balancers = new VipBalancers(seed, targetOf);
    this.#vips = new WordTable(VIPS_MAX, seed);
  }

  get vipCount(): number {
    return this.#vips.size;
  }

  at(index: number): VipService | undefined {
    return this.#services[index];
  }

  /** @param port The protocol and port of a flow. */
  tallyAt(index: number, port: number): OutcomeTally | undefined {
    const service = this.#services[index];
    return service && this.outcomes.tally(service.serviceId, port);
  }

  /** The index of the service with a virtual address, or `ABSENT`. */
  find(slot: number, address: Int32Array): number {
    return this.#vips.get(
      slot,
      address[0] as number,
      address[1] as number,
      address[2] as number,
      address[3] as number,
    );
  }

  /** @returns -1 for an unknown service. */
  indexOf(vni: number, serviceId: string): number {
    return this.#indexes.get(this.#balancers.get({ vni, serviceId })) ?? -1;
  }

  /** Adds a service, or replaces its addresses and backends. @returns False if the table is full. */
  set(set: VipSet, slot: number, nowMs: number): boolean {
    const vip = this.#balancers.set(set, nowMs);
    const index = this.#indexes.get(vip) ?? this.#add(vip);
    const service = this.#services[index] as VipService;
    this.#releaseAddresses(index, slot);
    service.addresses = set.addresses;
    const added = set.addresses.map((words) => this.#vips.set(slot, ...words, index));
    return added.every((fits) => fits);
  }

  changeBackends(change: BackendsChange, nowMs: number): void {
    this.#balancers.change(change, nowMs);
  }

  /** Skips an address that another service has taken earlier in the same update. */
  #releaseAddresses(index: number, slot: number): void {
    for (const words of this.#services[index]?.addresses ?? [])
      if (this.#vips.get(slot, ...words) === index) this.#vips.delete(slot, ...words);
  }

  #add(vip: BalancedVip<VipBackendTarget>): number {
    let index = 0;
    while (this.#services[index] !== undefined) index += 1;
    this.#indexes.set(vip, index);
    this.#services[index] = { ...vip, ejections: 0, addresses: [] };
    return index;
  }

  remove(index: number, slot: number): void {
    const service = this.#services[index] as VipService;
    this.#indexes.delete(this.#balancers.get(service));
    this.#balancers.delete(service);
    this.#releaseAddresses(index, slot);
    this.#services[index] = undefined;
    this.#withOutliers.delete(service);
  }

  /** Returns whether the service has had a backend ejected since the last call. */
  hasNewEjection(index: number): boolean {
    const service = this.#services[index];
    if (service === undefined || service.balancer.ejectionsTotal === service.ejections)
      return false;
    service.ejections = service.balancer.ejectionsTotal;
    this.#withOutliers.add(service);
    return true;
  }

  /** See `Balancer.forgetFault`. */
  forgetFault(sinceMs: number): void {
    for (const { balancer } of this.#balancers.values()) balancer.forgetFault(sinceMs);
  }

  /** All services with ejections; `undefined` if nothing has changed since the last call. */
  changedOutliers(): readonly VipOutliers[] | undefined {
    if (this.#withOutliers.size === 0 && this.#reportedOutliers === '[]') return undefined;
    const outliers = listOutliers(this.#withOutliers);
    const text = JSON.stringify(outliers);
    if (text === this.#reportedOutliers) return undefined;
    this.#reportedOutliers = text;
    return outliers;
  }
}

function targetOf({ mac, words4, words6 }: VipBackendSet): VipBackendTarget {
  return {
    words4: words4 && Int32Array.from(words4, (word) => word | 0),
    words6: words6 && Int32Array.from(words6, (word) => word | 0),
    macHigh: macHigh(mac),
    macLow: macLow(mac) | 0,
  };
}
