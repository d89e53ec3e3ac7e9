/** The rules of `paths: all` for faults between nodes (ADR 79). */
import type { SubscribedFault } from '../../model/fault-subscription.ts';
import type { PathStatus } from '../../model/path-status.ts';
import type { Fault, LocalPart, PartState } from '../wire/messages.ts';
import { isDnsEffect } from '../wire/syntax.ts';

/** Returns whether the fault affects underlay packets. */
export const affectsPaths = ({ between, planes }: Fault) =>
  between === undefined && planes.length > 0;

/** Returns whether the data process must keep overlay traffic from bypassing the fault. */
export const restrictsPaths = (fault: Fault): boolean =>
  fault.paths === 'all' &&
  affectsPaths(fault) &&
  fault.planes.some((plane) => plane === 'data' || plane === 'all');

const peersOf = ({ targets }: LocalPart) => new Set(targets.map(({ peer }) => peer));

/** @param namespaces Those that a DNS fault affects on this node. */
export function toSubscribed(
  part: LocalPart & Pick<PartState, 'state'>,
  namespaces: readonly string[] = [],
): SubscribedFault {
  const { fault, state } = part;
  const { effect, names } = fault;
  const allowed = effect.kind === 'partition' ? 'none' : 'direct';
  return {
    id: fault.id,
    isActive: state === 'active',
    affectsPaths: affectsPaths(fault),
    ...(restrictsPaths(fault) && { restriction: { allowed, peers: [...peersOf(part)] } }),
    ...(isDnsEffect(effect) && { dns: { effect, names, namespaces } }),
  };
}

/** A path of this node, with the peer's address if the path is direct. */
type Path = Pick<PathStatus, 'node' | 'hostname' | 'transport'> & {
  readonly address: string | undefined;
};

/** Returns why this node cannot apply its part to all traffic to its peers and to no other, with the remedy. */
export function findPathObstacle(part: LocalPart, paths: readonly Path[]): string | undefined {
  if (!restrictsPaths(part.fault)) return undefined;
  const { kind } = part.fault.effect;
  const peers = peersOf(part);
  const peerByAddress = new Map(part.targets.map(({ address, peer }) => [address, peer]));
  for (const { node, hostname, transport, address } of paths) {
    if (peers.has(node)) {
      // The injector selects packets by their destination, which here is not the peer's data port.
      if (kind !== 'partition' && transport !== 'vxlan' && address === undefined)
        return `'${kind}' on all paths needs a direct path to ${hostname}, and there is none: name services or tasks instead of nodes, or use '--paths direct' on the links that carry the traffic ('shoal status --all')`;
      continue;
    }
    const sharer = peerByAddress.get(address ?? '');
    if (sharer === undefined) continue;
    const name = paths.find((path) => path.node === sharer)?.hostname ?? sharer;
    return `the fault would also affect ${hostname}, which shares the address ${address} with ${name}: put both on the same side, or name services or tasks instead of nodes`;
  }
  return undefined;
}
