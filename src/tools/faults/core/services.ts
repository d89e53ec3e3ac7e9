/** These functions decide whom a fault between services affects: the manager's plan, and each node's targets. */
import { entryOf } from '../../../base/collections.js';
import { nearestWord } from '../../../base/nearest-word.js';
import type {
  Between,
  Fault,
  FaultTarget,
  Part,
  ServiceTargets,
  TaskLink,
} from '../wire/messages.js';
import { invalidFault, type ParsedFault } from '../wire/syntax.js';
import { completeFault, type FaultOrigin } from './plan.js';
import type { FaultNode } from './selectors.js';

/** A side selects an endpoint by any of these names. The first is its own, such as `service:web`. */
type Names = readonly string[];

/** A service, attachment or container, as the managers know it. */
export interface Party {
  readonly names: Names;
  readonly networkIds: readonly string[];
  /** The service has an interface on each of these nodes. */
  readonly nodeIds: readonly string[];
}

/** Returns whether the fault affects packets from one endpoint to another. */
export function affects({ sides, isOneWay }: Between, from: Names, to: Names): boolean {
  const isNamed = (side: Names, names: Names) => names.some((name) => side.includes(name));
  const isOn = (side: Names, names: Names) =>
    side.length > 0 ? isNamed(side, names) : !isNamed(sides.flat(), names);
  return (isOneWay ? sides.slice(0, 1) : sides).some(
    (side, i) => isOn(side, from) && sides.some((other, j) => j !== i && isOn(other, to)),
  );
}

/**
 * Every node that is ready gets a part, because a task may start there. The fault fails only for the `required`
 * nodes: the asked one, and those that have a sender now.
 *
 * @throws SwarmError SWARM_INVALID
 */
export function planServiceFault(
  parsed: ParsedFault,
  nodes: readonly FaultNode[],
  parties: readonly Party[],
  origin: FaultOrigin,
): { parts: ReadonlyMap<string, Part>; required: readonly string[] } {
  const between = parsed.between as Between;
  const named = between.sides.flat();
  const known = [...new Set(parties.flatMap(({ names }) => names))];
  const unknown = named.find((name) => !known.includes(name));
  if (unknown !== undefined) throw invalidFault(explainUnknown(unknown, known));
  const byNetwork = new Map<string, Party[]>();
  for (const party of parties)
    for (const id of party.networkIds) entryOf(byNetwork, id, () => []).push(party);
  const senders = new Set<Party>();
  for (const party of parties.filter(({ names }) => names.some((name) => named.includes(name))))
    for (const peer of party.networkIds.flatMap((id) => byNetwork.get(id) ?? [])) {
      if (affects(between, party.names, peer.names)) senders.add(party);
      if (affects(between, peer.names, party.names)) senders.add(peer);
    }
  const texts = between.sides.map((side) => side.join() || 'all others');
  if (senders.size === 0) {
    const advice = between.sides.some((side) => side.length === 0)
      ? `for the traffic within it, write ${named.join()}-${named.join()}`
      : "see 'docker network inspect'";
    throw invalidFault(
      `${texts.join(' and ')} share no overlay network, so the fault would affect nothing: ${advice}`,
    );
  }
  const part = { fault: completeFault(parsed, texts, origin), isSubject: false, peers: [] };
  const hosts = new Set([...senders].flatMap(({ nodeIds }) => nodeIds));
  const involved = nodes.filter(({ isReady, isSelf }) => isReady || isSelf);
  return {
    parts: new Map(involved.map(({ id }) => [id, part])),
    required: involved.filter(({ id, isSelf }) => isSelf || hosts.has(id)).map(({ id }) => id),
  };
}

function explainUnknown(wanted: string, known: Names): string {
  const [kind = '', name = ''] = wanted.split(':');
  const ofKind = known.flatMap((one) =>
    one.startsWith(`${kind}:`) ? one.slice(kind.length + 1) : [],
  );
  const first = ofKind.find(
    (one) => name.startsWith(`${one}-`) && ofKind.includes(name.slice(one.length + 1)),
  );
  const nearest = first
    ? `${first}-${kind}:${name.slice(first.length + 1)}`
    : (ofKind.find((one) => one.endsWith(`_${name}`)) ?? nearestWord(name, ofKind));
  const list =
    kind === 'service' || kind === 'stack' ? `docker ${kind} ls` : 'docker network inspect';
  return `unknown ${kind} '${name}': ${nearest ? `did you mean ${kind}:${nearest}?` : `see '${list}'`}`;
}

/** An endpoint, or a service with its virtual IPs. */
export interface Addressed {
  readonly names: Names;
  readonly addresses: readonly string[];
}

export interface OwnInterface extends Omit<TaskLink, 'scope'> {
  readonly networkId: string;
  readonly names: Names;
}

/** Returns the interfaces of this node that send affected packets, and the addresses to which they send them. */
export function deriveServiceTargets(
  faults: readonly Pick<Fault, 'id' | 'between'>[],
  interfaces: readonly OwnInterface[],
  listNetwork: (networkId: string) => readonly Addressed[],
): ServiceTargets {
  const targets = new Map(faults.map(({ id }): [string, FaultTarget[]] => [id, []]));
  const networks = new Map<string, readonly Addressed[]>();
  const addScope = (scope: string, { networkId, names }: OwnInterface): boolean => {
    let isAffected = false;
    for (const peer of entryOf(networks, networkId, () => listNetwork(networkId)))
      for (const { id, between } of faults) {
        if (between === undefined || !affects(between, names, peer.names)) continue;
        isAffected = true;
        for (const address of peer.addresses)
          targets.get(id)?.push({ peer: peer.names[0] ?? '', address, port: 0, scope });
      }
    return isAffected;
  };
  const scopes = new Map<string, boolean>();
  const links = interfaces.flatMap((own) => {
    const { networkId, names, ...link } = own;
    const scope = `${networkId} ${names[0]} `;
    return entryOf(scopes, scope, () => addScope(scope, own)) ? { ...link, scope } : [];
  });
  return { links, targets: Object.fromEntries(targets) };
}
