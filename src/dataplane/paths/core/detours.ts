import { UNDERLAY_MTU_AMPLE_BYTES } from '../../overlay/index.js';
import type { PathReport } from './carrier.js';
import type { LocalNode } from './path-inputs.js';

/** Returns whether some frames on this path cannot be sent as VXLAN. */
export function needsDetour({ route, mtuBytes }: PathReport, local: LocalNode): boolean {
  const ampleBytes = Math.max(local.mtuBytes, UNDERLAY_MTU_AMPLE_BYTES);
  return route.kind !== 'vxlan' || (mtuBytes !== undefined && mtuBytes < ampleBytes);
}
