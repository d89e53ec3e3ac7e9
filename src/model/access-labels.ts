import type { AddressRange, BindTo } from '../base/address-ranges.ts';
import { readLabel } from './labels.ts';
import type { Labels } from './swarm-model.ts';

/** Access limits of a service's published ports, applied by each node. */
export interface Access {
  /** Allowed clients; absent: all. */
  readonly allowFrom?: readonly AddressRange[];
  /** Limit of open flows per port; 0: unlimited. */
  readonly openFlowsMax: number;
  /** Limit of new flows per second and client address; 0: unlimited. */
  readonly flowsPerSecondMax: number;
}

export const OPEN_ACCESS: Access = { openFlowsMax: 0, flowsPerSecondMax: 0 };

/** @returns `bind` is absent if the node's default applies. */
export function readAccess(labels: Labels): {
  readonly access: Access;
  readonly bind: BindTo | undefined;
} {
  const allowFrom = readLabel('shoal.allow-from', labels);
  const access = {
    ...(allowFrom && { allowFrom }),
    openFlowsMax: readLabel('shoal.connections-max', labels) ?? 0,
    flowsPerSecondMax: readLabel('shoal.rate', labels) ?? 0,
  };
  return { access, bind: readLabel('shoal.bind', labels) };
}
