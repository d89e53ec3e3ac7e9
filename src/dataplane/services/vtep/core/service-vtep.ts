import { GeneratedFrames } from '../../../overlay/core/generated-frames.js';
import { Vtep, type VtepConfig } from '../../../overlay/core/vtep.js';
import { IngressClients } from './ingress-clients.js';
import { VipPlane } from './vips.js';

/** The overlay's packet core with the stages for VIPs and outside clients. */
export class ServiceVtep extends Vtep<VipPlane> {
  /** @param config `vipFlowsMax` is a power of 2; its default is `VIP_FLOWS_MAX`. */
  constructor(
    config: VtepConfig & { readonly vipFlowsMax?: number | undefined },
    { now }: { readonly now: () => number },
  ) {
    super(config, {
      now,
      createStages(parts) {
        const frames = new GeneratedFrames(parts.tables, parts.counters);
        return {
          vips: new VipPlane(parts, frames, config.hashSeed, config.vipFlowsMax),
          clients: new IngressClients(parts, frames, config.hashSeed),
        };
      },
    });
  }
}
