import { OutcomeTable } from '../../../../model/outcomes.ts';
import type { TablesUpdate } from '../../../overlay/index.ts';
import { type BalancedVip, listOutliers, VipBalancers } from '../../balance/vip-balancers.ts';
import type { VipOutliers } from '../../model.ts';
import {
  type FlowBackend,
  type FlowCounters,
  type FlowOffload,
  type FlowService,
  numberOfAddress,
} from '../../offload.ts';

type VipSet = TablesUpdate['vipsSet'][number];

/**
 * Keeps the balancers of VIPs for the kernel path, and passes each change to the maps. Attachments with a plain TAP use
 * the packet thread's balancers instead.
 */
export class KernelVips {
  /** The names are those of the packet thread's totals, to which these are added. */
  readonly totals = {
    vipFlows: 0,
    vipEvictions: 0,
    vipFailures: 0,
    vipSilences: 0,
    vipEjections: 0,
  };
  readonly outcomes = new OutcomeTable('vip');
  readonly #vips: VipBalancers<VipSet['backends'][number], FlowBackend>;
  readonly #offload: Pick<FlowOffload, 'set' | 'remove'>;
  readonly #services = new Map<BalancedVip<FlowBackend> | undefined, FlowService>();
  readonly #counters: FlowCounters = {
    opened: () => this.totals.vipFlows++,
    expired: () => this.totals.vipEvictions++,
    failed: () => this.totals.vipFailures++,
    timedOut: () => this.totals.vipSilences++,
    ejected: () => this.totals.vipEjections++,
  };

  constructor(seed: number, offload: Pick<FlowOffload, 'set' | 'remove'>) {
    this.#vips = new VipBalancers(seed, backendOf);
    this.#offload = offload;
  }

  apply(
    update: Pick<TablesUpdate, 'vipsRemoved' | 'vipsSet' | 'backendsChanged'>,
    nowMs: number,
  ): void {
    for (const id of update.vipsRemoved) {
      this.#remove(this.#vips.get(id));
      this.#vips.delete(id);
    }
    // Another service may take a released address in the same update.
    for (const set of update.vipsSet) this.#releaseAddresses(set);
    for (const set of update.vipsSet) {
      const vip = this.#vips.set(set, nowMs);
      const service = {
        ...vip,
        number: numberOf(set),
        addresses: set.addresses,
        counters: {
          ...this.#counters,
          tally: (port: number) => this.outcomes.tally(vip.serviceId, port),
        },
      };
      this.#services.set(vip, service);
      this.#offload.set(service);
    }
    for (const change of update.backendsChanged) {
      const service = this.#services.get(this.#vips.change(change, nowMs));
      if (service !== undefined)
        this.#offload.set(service, [...change.removed, ...change.set.map(({ key }) => key)]);
    }
  }

  /** See `Balancer.forgetFault`. */
  forgetFault(sinceMs: number): void {
    for (const service of this.#services.values()) {
      const { ejected } = service.balancer.counts;
      service.balancer.forgetFault(sinceMs);
      if (ejected > 0) this.#offload.set(service);
    }
  }

  /** Returns the packet thread's list together with the ejections that were made here. */
  addOutliers(others: readonly VipOutliers[]): VipOutliers[] {
    return listOutliers(this.#vips.values(), others);
  }

  #releaseAddresses(set: VipSet): void {
    const vip = this.#vips.get(set);
    const service = this.#services.get(vip);
    if (service?.number !== numberOf(set)) {
      this.#remove(vip);
      return;
    }
    const kept = new Set(set.addresses.map(String));
    const addresses = service.addresses.filter((words) => kept.has(String(words)));
    if (addresses.length < service.addresses.length) this.#offload.set({ ...service, addresses });
  }

  #remove(vip: BalancedVip<FlowBackend> | undefined): void {
    const service = this.#services.get(vip);
    this.#services.delete(vip);
    if (service !== undefined) this.#offload.remove(service);
  }
}

const numberOf = ({ addresses }: VipSet) => numberOfAddress(addresses[0] ?? []);

function backendOf({ words4, words6 }: VipSet['backends'][number]): FlowBackend {
  return { number: numberOfAddress(words4 ?? words6 ?? []), words4, words6 };
}
