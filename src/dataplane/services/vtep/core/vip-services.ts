import { hashText } from '../../../core/hash.js';
import type {
  AddressWords,
  BackendsChange,
  VipBackendSet,
  VipSet,
} from '../../../overlay/core/diff.js';
import { VIPS_MAX } from '../../../overlay/core/tables.js';
import { WordTable } from '../../../overlay/core/word-table.js';
import { macHigh, macLow } from '../../../wire/ethernet.js';
import { Balancer } from '../../balance/balancer.js';
import type { VipOutliers } from '../../model.js';

export interface VipBackendTarget {
  readonly words4: Int32Array | undefined;
  readonly words6: Int32Array | undefined;
  readonly macHigh: number;
  readonly macLow: number;
}

export interface VipService {
  readonly vni: number;
  readonly id: string;
  readonly balancer: Balancer;
  /** Ejections of `balancer` that have been counted. */
  ejections: number;
  /** By task id. */
  backends: Map<string, VipBackendTarget>;
  addresses: readonly AddressWords[];
}

/** Services with virtual addresses; flows refer to them by index. */
export class VipServices {
  readonly #seed: number;
  readonly #services: (VipService | undefined)[] = [];
  /** By VNI and service id. */
  readonly #indexes = new Map<string, number>();
  /** From segment slot and virtual address to the index of the service. */
  readonly #vips: WordTable;
  /** Indexes of services with ejections. */
  readonly #withOutliers = new Set<number>();
  #reportedOutliers = '[]';

  constructor(seed: number) {
    this.#seed = seed;
    this.#vips = new WordTable(VIPS_MAX, seed);
  }

  get vipCount(): number {
    return this.#vips.size;
  }

  at(index: number): VipService | undefined {
    return this.#services[index];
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
    return this.#indexes.get(`${vni} ${serviceId}`) ?? -1;
  }

  /** Adds a service, or replaces its addresses and backends. @returns False if the table is full. */
  set(set: VipSet, slot: number, nowMs: number): boolean {
    let index = this.indexOf(set.vni, set.serviceId);
    if (index === -1) index = this.#add(set);
    const service = this.#services[index] as VipService;
    for (const words of service.addresses) this.#vips.delete(slot, ...words);
    service.addresses = set.addresses;
    service.backends = new Map(set.backends.map((backend) => [backend.key, targetOf(backend)]));
    service.balancer.configure(set.balance);
    service.balancer.replace(set.backends, nowMs);
    const added = set.addresses.map((words) => this.#vips.set(slot, ...words, index));
    return added.every((fits) => fits);
  }

  changeBackends({ vni, serviceId, removed, set }: BackendsChange, nowMs: number): void {
    const service = this.#services[this.indexOf(vni, serviceId)];
    if (service === undefined) return;
    for (const key of removed) service.backends.delete(key);
    for (const backend of set) service.backends.set(backend.key, targetOf(backend));
    service.balancer.change(removed, set, nowMs);
  }

  #add({ vni, serviceId, balance }: VipSet): number {
    let index = 0;
    while (this.#services[index] !== undefined) index += 1;
    this.#indexes.set(`${vni} ${serviceId}`, index);
    const nodeSeed = hashText(`${vni} ${serviceId}`, this.#seed) >>> 0;
    this.#services[index] = {
      vni,
      id: serviceId,
      balancer: new Balancer(balance, nodeSeed, hashText(serviceId, 0)),
      ejections: 0,
      backends: new Map(),
      addresses: [],
    };
    return index;
  }

  remove(index: number, slot: number): void {
    const { vni, id, addresses } = this.#services[index] as VipService;
    this.#indexes.delete(`${vni} ${id}`);
    for (const words of addresses) this.#vips.delete(slot, ...words);
    this.#services[index] = undefined;
    this.#withOutliers.delete(index);
  }

  /** Whether the service has had a backend ejected since the last call. */
  hasNewEjection(index: number): boolean {
    const service = this.#services[index];
    if (service === undefined || service.balancer.ejectionsTotal === service.ejections)
      return false;
    service.ejections = service.balancer.ejectionsTotal;
    this.#withOutliers.add(index);
    return true;
  }

  /** All services with ejections; `undefined` if nothing has changed since the last call. */
  changedOutliers(): readonly VipOutliers[] | undefined {
    if (this.#withOutliers.size === 0 && this.#reportedOutliers === '[]') return undefined;
    const outliers = [...this.#withOutliers].flatMap((index): VipOutliers[] => {
      const service = this.#services[index];
      if (service === undefined) return [];
      const { vni, id, balancer, backends, ejections } = service;
      const passedOver = [...backends.keys()].filter((key) => balancer.isEjected(key));
      return [{ vni, serviceId: id, ejections, passedOver }];
    });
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
