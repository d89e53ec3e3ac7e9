import { isDeepStrictEqual } from 'node:util';
import { canonicalAddress } from '../../../base/ip-address.js';
import type { Assignments } from '../../../control/index.js';
import type { DataClient } from '../../../data-process/client.js';
import { readLabel } from '../../../model/labels.js';

/** Tells the data process what the election of floating addresses needs besides the ports. */
export function setFloatingRow(
  data: Pick<DataClient, 'rows' | 'set'>,
  self: string,
  { services, nodes }: Pick<Assignments, 'services' | 'nodes'>,
): void {
  const addresses = new Set(
    services.flatMap(({ labels }) => readLabel('shoal.address', labels) ?? []),
  );
  const row =
    addresses.size === 0
      ? undefined
      : {
          isDrained: nodes.some(({ id, availability }) => id === self && availability === 'drain'),
          ofNodes: nodes
            .flatMap(({ address, dataPathAddress }) => [address, dataPathAddress])
            .flatMap((address) => canonicalAddress(address) ?? [])
            .filter((address) => addresses.has(address)),
        };
  if (!isDeepStrictEqual(row, data.rows.one('floating'))) data.set('floating', '', row);
}
