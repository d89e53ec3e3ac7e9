import { UNDERLAY_MTU_AMPLE_BYTES } from '../../overlay/index.ts';
import type { PathReport } from './carrier.ts';
import type { LocalNode } from './path-inputs.ts';

/** Returns whether some frames on this path cannot be sent as VXLAN. */
export function needsDetour({ route, mtuBytes }: PathReport, local: LocalNode): boolean {
  const ampleBytes = Math.max(local.mtuBytes, UNDERLAY_MTU_AMPLE_BYTES);
  return route.kind !== 'vxlan' || (mtuBytes !== undefined && mtuBytes < ampleBytes);
}
