import { GeneratedFrames } from '../../../overlay/core/generated-frames.ts';
import type { SavedSession } from '../../../overlay/core/policy-stage.ts';
import { Vtep, type VtepConfig } from '../../../overlay/core/vtep.ts';
import { IngressClients } from './ingress-clients.ts';
import type { SavedReturnPath } from './return-paths.ts';
import type { SavedVipFlow } from './vip-flows.ts';
import { VipPlane } from './vips.ts';

/** What the core has learned from packets, as JSON. */
export interface SavedFlows {
  readonly vips: readonly SavedVipFlow[];
  readonly returnPaths: readonly SavedReturnPath[];
  /** Pages of the other kinds have none. */
  readonly sessions?: readonly SavedSession[];
}

/** The overlay's packet core, extended with the stages for VIPs and external clients. */
export class ServiceVtep extends Vtep<VipPlane, IngressClients> {
  /** @param config `vipFlowsMax` is a power of 2; its default is `VIP_FLOWS_MAX`. */
  constructor(
    config: VtepConfig & { readonly vipFlowsMax?: number | undefined },
    { now }: { readonly now: () => number },
  ) {
    super(config, {
      now,
      createStages(parts, policy) {
        const frames = new GeneratedFrames(parts.tables, parts.counters);
        return {
          vips: new VipPlane(parts, policy, frames, config.hashSeed, config.vipFlowsMax),
          clients: new IngressClients(parts, frames, config.hashSeed),
        };
      },
    });
  }

  /** @param sinceMs The time of an earlier call. Only flows with a packet since then are saved, including ended ones. */
  saveFlows(sinceMs?: number): SavedFlows {
    return {
      vips: [...this.vips.saveFlows(sinceMs)],
      returnPaths: [...this.clients.save(sinceMs)],
      sessions: [...this.policy.save(sinceMs)],
    };
  }

  /** Like `saveFlows`, but packets may be processed between pages. The flows that they change need another pass. */
  *saveFlowPages(pageSize: number, sinceMs?: number): Generator<SavedFlows> {
    for (const vips of paginate(this.vips.saveFlows(sinceMs), pageSize))
      yield { vips, returnPaths: [] };
    for (const returnPaths of paginate(this.clients.save(sinceMs), pageSize))
      yield { vips: [], returnPaths };
    for (const sessions of paginate(this.policy.save(sinceMs), pageSize))
      yield { vips: [], returnPaths: [], sessions };
  }

  /** Adds or replaces flows with those of another process. Call it after the tables, and before the first packet. */
  restoreFlows({ vips, returnPaths, sessions = [] }: SavedFlows): void {
    this.policy.restore(sessions);
    this.vips.restoreFlows(vips);
    this.clients.restore(returnPaths);
  }
}

function* paginate<Item>(items: Iterable<Item>, pageSize: number): Generator<Item[]> {
  const page: Item[] = [];
  for (const item of items) if (page.push(item) === pageSize) yield page.splice(0);
  if (page.length > 0) yield page;
}
