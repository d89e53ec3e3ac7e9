/**
 * Derives what a node's injector diverts for the faults between tasks.
 *
 * Packets are normally shaped where they leave the sender. Two kinds cannot be: those from an external address, and
 * those to a single replica, which may be addressed to a VIP whose backend is chosen later. These are shaped where they
 * enter the receiver. Both nodes evaluate the same rule, so that no packet is delayed twice.
 */
import type { RoutedNetwork } from '../../model/network-route-conflicts.ts';
import { isPrefixWithin } from '../../model/network-route-syntax.ts';
import type { Fault, FaultTarget, ServiceTargets, TaskLink } from '../wire/messages.ts';
import { isDnsEffect } from '../wire/syntax.ts';
import { type Match, Matcher, type Names } from './matching.ts';

/** An endpoint, a service with its virtual IPs, or an external subnet. */
export interface Addressed {
  readonly names: Names;
  readonly addresses: readonly string[];
}

export interface OwnInterface extends Omit<TaskLink, 'scope' | 'isIncoming'> {
  /** `undefined` for an interface that leads out of the swarm. */
  readonly networkId: string | undefined;
  readonly names: Names;
}

interface Peer extends Addressed, Pick<FaultTarget, 'except'> {
  readonly isExternal?: true;
}

type TaskFault = Pick<Fault, 'id' | 'between' | 'effect'>;

const isShapedBySender = (matches: readonly Match[]) =>
  matches.some(({ from, to }) => from.isReplica || !to.isReplica);

function isShapedHere(
  { effect }: TaskFault,
  matches: readonly Match[],
  isIncoming: boolean,
): boolean {
  // A reset is sent in both directions.
  if (effect.kind === 'reset') return true;
  // Dropping is idempotent, so both ends do it. That also covers one replica reaching another through a VIP.
  if (effect.kind === 'partition') return !isIncoming || matches.some(({ to }) => to.isReplica);
  return isShapedBySender(matches) !== isIncoming;
}

function targetOf(
  peer: string,
  subnet: string,
  { from, to }: Match,
  isIncoming: boolean,
): FaultTarget {
  const [address = '', length] = subnet.split('/');
  const [local, remote] = isIncoming ? [to.port, from.port] : [from.port, to.port];
  const port = remote || local;
  return {
    peer,
    address,
    port,
    ...(port > 0 && { ports: { local, remote } }),
    ...(length !== undefined && { prefixLength: Number(length) }),
  };
}

/** Returns the part of an address or subnet that lies in a prefix. */
function intersect(subnet: string, prefix: string): string[] {
  const cidr = subnet.includes('/') ? subnet : `${subnet}/${subnet.includes(':') ? 128 : 32}`;
  if (isPrefixWithin(cidr, prefix)) return [subnet];
  return isPrefixWithin(prefix, cidr) ? [prefix] : [];
}

/** Routed traffic uses the overlay interface. A wide route also covers the overlay's own subnets, which are not external. */
function listRoutedPeers(matcher: Matcher, network: RoutedNetwork | undefined): Peer[] {
  const { routes = [], subnets = [] } = network ?? {};
  const except = subnets.map(({ subnet }) => subnet);
  return matcher.listExternal().flatMap(({ names, addresses }): Peer[] => {
    const routed = addresses.flatMap((one) =>
      routes.flatMap(({ prefix }) => intersect(one, prefix)),
    );
    return routed.length === 0
      ? []
      : [{ names, addresses: [...new Set(routed)], except, isExternal: true }];
  });
}

/** Returns the interfaces of this node that carry affected packets, and the addresses at the other end. */
export function deriveServiceTargets(
  faults: readonly TaskFault[],
  interfaces: readonly OwnInterface[],
  listNetwork: (networkId: string) => readonly Addressed[],
  routedNetworks: ReadonlyMap<string, RoutedNetwork> = new Map(),
): Omit<ServiceTargets, 'processes'> {
  const entries = faults.flatMap((fault) =>
    fault.between && !isDnsEffect(fault.effect)
      ? { fault, matcher: new Matcher(fault.between), targets: [] as FaultTarget[] }
      : [],
  );
  const networks = new Map<string, readonly Addressed[]>();
  const listPeers = (matcher: Matcher, networkId: string | undefined): Peer[] =>
    networkId === undefined
      ? matcher.listExternal().map((peer) => ({ ...peer, isExternal: true }))
      : [
          ...networks.getOrInsertComputed(networkId, () => listNetwork(networkId)),
          ...listRoutedPeers(matcher, routedNetworks.get(networkId)),
        ];
  const addScope = (scope: string, { networkId, names }: OwnInterface, isIncoming: boolean) => {
    let isAffected = false;
    for (const { fault, matcher, targets } of entries)
      for (const peer of listPeers(matcher, networkId)) {
        const matches = isIncoming
          ? matcher.match(peer.names, names)
          : matcher.match(names, peer.names);
        if (!peer.isExternal && !isShapedHere(fault, matches, isIncoming)) continue;
        const distinct = new Map(matches.map((one) => [`${one.from.port} ${one.to.port}`, one]));
        isAffected ||= distinct.size > 0;
        for (const match of distinct.values())
          for (const address of peer.addresses)
            targets.push({
              ...targetOf(peer.names[0] ?? '', address, match, isIncoming),
              ...(peer.except && { except: peer.except }),
              scope,
            });
      }
    return isAffected;
  };
  const scopes = new Map<string, boolean>();
  const links = interfaces.flatMap((own) => {
    const { networkId = 'external', names, ...link } = own;
    const replica = names.find(
      (name) => name.startsWith('task:') && entries.some(({ matcher }) => matcher.isNamed(name)),
    );
    return [false, true].flatMap((isIncoming) => {
      const scope = `${networkId} ${replica ?? names[0]} ${isIncoming ? 'in ' : ''}`;
      const isAffected = scopes.getOrInsertComputed(scope, () => addScope(scope, own, isIncoming));
      return isAffected ? { ...link, scope, isIncoming } : [];
    });
  });
  return { links, targets: Object.fromEntries(entries.map((one) => [one.fault.id, one.targets])) };
}
