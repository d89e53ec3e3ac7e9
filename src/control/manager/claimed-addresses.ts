import { canonicalAddress } from '../../base/ip-address.ts';
import { readLabel } from '../../model/labels.ts';
import { readRoutes } from '../../model/network-routes.ts';
import type { NodeObject } from '../../model/swarm-model.ts';
import type { ReadonlyState } from '../store/index.ts';

type Addresses = Pick<NodeObject, 'address' | 'dataPathAddress'>;

/**
 * No node announces a floating address that is a node's own, so a worker could switch one off by registering with it.
 * Such a move is believed only if the registration comes from that address.
 *
 * @returns The node's stored addresses if the claimed ones are refused.
 */
export function refuseFloatingClaim(
  state: ReadonlyState,
  nodeId: string,
  claimed: Addresses,
  remoteAddress: string,
): Addresses | undefined {
  const node = state.row('node', nodeId);
  if (node === undefined || node.spec.role === 'manager') return undefined;
  const { address, dataPathAddress } = node;
  const plain = (one: string) => canonicalAddress(one.split('/')[0] ?? '');
  const known = [address, dataPathAddress, remoteAddress].map(plain);
  const unproven = [claimed.address, claimed.dataPathAddress]
    .map(plain)
    .filter((one) => !known.includes(one));
  if (unproven.length === 0) return undefined;
  const floating = [
    ...[...state.rows('service')].flatMap(
      ({ spec }) => readLabel('shoal.address', spec.labels) ?? [],
    ),
    ...[...state.rows('network')].flatMap(readRoutes).flatMap((route) => route.address ?? []),
  ];
  return floating.some((one) => unproven.includes(one)) ? { address, dataPathAddress } : undefined;
}
