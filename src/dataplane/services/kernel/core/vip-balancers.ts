import { hashText } from '../../../core/hash.js';
import type { TablesUpdate } from '../../../overlay/index.js';
import { Balancer } from '../../balance/balancer.js';
import {
  type FlowBackend,
  type FlowCounters,
  type FlowOffload,
  type FlowService,
  numberOfAddress,
  type VipOutliers,
} from '../../model.js';

type VipSet = TablesUpdate['vipsSet'][number];

interface Vip extends FlowService {
  readonly serviceId: string;
  readonly backends: Map<string, FlowBackend>;
}

/** The balancers of VIPs for attachments on the kernel path. Those with a plain TAP use the packet thread's. */
export class VipBalancers {
  /** Named as the packet thread's totals. */
  readonly totals = {
    vipFlows: 0,
    vipEvictions: 0,
    vipFailures: 0,
    vipSilences: 0,
    vipEjections: 0,
  };
  readonly #seed: number;
  readonly #offload: Pick<FlowOffload, 'set' | 'remove'>;
  /** By VNI and service id. */
  readonly #vips = new Map<string, Vip>();
  readonly #counters: FlowCounters = {
    opened: () => this.totals.vipFlows++,
    expired: () => this.totals.vipEvictions++,
    failed: () => this.totals.vipFailures++,
    timedOut: () => this.totals.vipSilences++,
    ejected: () => this.totals.vipEjections++,
  };

  constructor(seed: number, offload: Pick<FlowOffload, 'set' | 'remove'>) {
    this.#seed = seed;
    this.#offload = offload;
  }

  apply(
    update: Pick<TablesUpdate, 'vipsRemoved' | 'vipsSet' | 'backendsChanged'>,
    nowMs: number,
  ): void {
    for (const id of update.vipsRemoved) {
      const vip = this.#vips.get(keyOf(id));
      this.#vips.delete(keyOf(id));
      if (vip !== undefined) this.#offload.remove(vip);
    }
    // First, because another service may take the address.
    for (const set of update.vipsSet) {
      const vip = this.#vips.get(keyOf(set));
      if (vip !== undefined && vip.number !== numberOf(set)) this.#offload.remove(vip);
    }
    for (const set of update.vipsSet) this.#set(set, nowMs);
    for (const change of update.backendsChanged) {
      const vip = this.#vips.get(keyOf(change));
      if (vip === undefined) continue;
      for (const key of change.removed) vip.backends.delete(key);
      for (const backend of change.set) vip.backends.set(backend.key, backendOf(backend));
      vip.balancer.change(change.removed, change.set, nowMs);
      this.#offload.set(vip, [...change.removed, ...change.set.map(({ key }) => key)]);
    }
  }

  /** The packet thread's list, with the ejections made here. */
  addOutliers(others: readonly VipOutliers[]): VipOutliers[] {
    const all = new Map(others.map((one) => [keyOf(one), one]));
    for (const [key, { vni, serviceId, balancer, backends }] of this.#vips) {
      if (balancer.ejectionsTotal === 0) continue;
      const { ejections = 0, passedOver = [] } = all.get(key) ?? {};
      all.set(key, {
        vni,
        serviceId,
        ejections: ejections + balancer.ejectionsTotal,
        passedOver: [...backends.keys()].filter(
          (task) => balancer.isEjected(task) || passedOver.includes(task),
        ),
      });
    }
    return [...all.values()];
  }

  #set(set: VipSet, nowMs: number): void {
    const { vni, serviceId, addresses, balance } = set;
    const key = keyOf(set);
    const balancer =
      this.#vips.get(key)?.balancer ??
      new Balancer(balance, hashText(key, this.#seed) >>> 0, hashText(serviceId, 0));
    balancer.configure(balance);
    balancer.replace(set.backends, nowMs);
    const backends = new Map(set.backends.map((backend) => [backend.key, backendOf(backend)]));
    const vip = {
      vni,
      number: numberOf(set),
      serviceId,
      addresses,
      balancer,
      backends,
      counters: this.#counters,
    };
    this.#vips.set(key, vip);
    this.#offload.set(vip);
  }
}

const keyOf = ({ vni, serviceId }: { vni: number; serviceId: string }) => `${vni} ${serviceId}`;

const numberOf = ({ addresses }: VipSet) => numberOfAddress(addresses[0] ?? []);

function backendOf({ words4, words6 }: VipSet['backends'][number]): FlowBackend {
  return { number: numberOfAddress(words4 ?? words6 ?? []), words4, words6 };
}
