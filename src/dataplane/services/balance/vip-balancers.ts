import { hashText } from '../../core/hash.ts';
import type { VipOutliers } from '../model.ts';
import { Balancer } from './balancer.ts';
import type { BalanceConfig } from './config.ts';
import { type AddressedBackend, VipClusters } from './vip-clusters.ts';

interface VipId {
  readonly vni: number;
  readonly serviceId: string;
}

/** A service on one network. The object and its map stay the same for as long as the service exists. */
export interface BalancedVip<Target> extends VipId {
  readonly balancer: Balancer;
  /** What the executor needs to reach each backend, by task id. */
  readonly backends: Map<string, Target>;
}

const keyOf = ({ vni, serviceId }: VipId) => `${vni} ${serviceId}`;

/** One balancer per VIP. The data process has one instance in its packet thread, and another for the kernel path. */
export class VipBalancers<Entry extends AddressedBackend, Target> {
  readonly #seed: number;
  readonly #toTarget: (entry: Entry) => Target;
  readonly #vips = new Map<string, BalancedVip<Target>>();
  readonly #clusters = new VipClusters();

  constructor(seed: number, toTarget: (entry: Entry) => Target) {
    this.#seed = seed;
    this.#toTarget = toTarget;
  }

  get(id: VipId): BalancedVip<Target> | undefined {
    return this.#vips.get(keyOf(id));
  }

  values(): Iterable<BalancedVip<Target>> {
    return this.#vips.values();
  }

  set(
    set: VipId & { readonly balance: BalanceConfig; readonly backends: readonly Entry[] },
    nowMs: number,
  ): BalancedVip<Target> {
    const { vni, serviceId, balance, backends } = set;
    const vip = this.get(set) ?? {
      vni,
      serviceId,
      balancer: new Balancer(
        balance,
        hashText(keyOf(set), this.#seed) >>> 0,
        hashText(serviceId, 0),
      ),
      backends: new Map(),
    };
    this.#vips.set(keyOf(set), vip);
    vip.backends.clear();
    for (const entry of backends) vip.backends.set(entry.key, this.#toTarget(entry));
    const cluster = balance.memberKey && `${vni} ${balance.memberKey}`;
    vip.balancer.isMember = this.#clusters.set(keyOf(set), cluster);
    this.#clusters.changeTasks(keyOf(set), [], backends);
    vip.balancer.configure(balance);
    vip.balancer.replace(backends, nowMs);
    return vip;
  }

  /** Changes some backends. @returns `undefined` for an unknown service. */
  change(
    change: VipId & { readonly removed: readonly string[]; readonly set: readonly Entry[] },
    nowMs: number,
  ): BalancedVip<Target> | undefined {
    const vip = this.get(change);
    for (const key of change.removed) vip?.backends.delete(key);
    for (const entry of change.set) vip?.backends.set(entry.key, this.#toTarget(entry));
    this.#clusters.changeTasks(keyOf(change), change.removed, change.set);
    vip?.balancer.change(change.removed, change.set, nowMs);
    return vip;
  }

  delete(id: VipId): void {
    this.#vips.delete(keyOf(id));
    this.#clusters.set(keyOf(id), undefined);
  }
}

/** The services that have had ejections. @param others The list of the other executor, which is added. */
export function listOutliers(
  vips: Iterable<BalancedVip<unknown>>,
  others: readonly VipOutliers[] = [],
): VipOutliers[] {
  const all = new Map(others.map((one) => [keyOf(one), one]));
  for (const vip of vips) {
    const { vni, serviceId, balancer, backends } = vip;
    if (balancer.ejectionsTotal === 0) continue;
    const { ejections = 0, passedOver = [] } = all.get(keyOf(vip)) ?? {};
    all.set(keyOf(vip), {
      vni,
      serviceId,
      ejections: ejections + balancer.ejectionsTotal,
      passedOver: backends
        .keys()
        .filter((task) => balancer.isEjected(task) || passedOver.includes(task))
        .toArray(),
    });
  }
  return [...all.values()];
}
