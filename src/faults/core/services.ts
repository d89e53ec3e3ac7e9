/** The manager's plan for a fault of tasks: which nodes take part, and which of them must. */
import { invalidFault } from '../wire/invalid.ts';
import type { Between, Part } from '../wire/messages.ts';
import { isDnsEffect, type ParsedFault, signalsTasks } from '../wire/syntax.ts';
import { Matcher, type Names } from './matching.ts';
import type { Party } from './parties.ts';
import { completeFault, type FaultOrigin } from './plan.ts';
import type { FaultNode } from './selectors.ts';

/**
 * Every ready node gets a part, because a task may start there. The fault fails only for the `required` nodes: the one
 * that received the request, and those that have work to do now.
 *
 * @param parsed Its names are resolved.
 * @throws SwarmError SWARM_INVALID
 */
export function planServiceFault(
  parsed: ParsedFault,
  nodes: readonly FaultNode[],
  parties: readonly Party[],
  origin: FaultOrigin,
): { parts: ReadonlyMap<string, Part>; required: readonly string[] } {
  const between = parsed.between as Between;
  const matcher = new Matcher(between);
  const named = parties.filter(({ names }) => names.some((name) => matcher.isNamed(name)));
  const texts = between.sides.map((side) => side.join() || 'all others');
  const attachment = matcher.terms.find(({ kind }) => kind === 'attachment');
  if (signalsTasks(parsed) && attachment !== undefined)
    throw invalidFault(
      `${attachment.value} is not a task of a service: use 'docker ${parsed.effect.kind.replace('crash', 'kill')}' for a container`,
    );
  if (isDnsEffect(parsed.effect)) checkResolvers(named);
  const affected = parsed.on === 'nodes' ? named : listShaping(matcher, parties);
  if (affected.length === 0) throw invalidFault(explainNoTraffic(between, texts, named));
  const part = { fault: completeFault(parsed, texts, origin), isSubject: false, peers: [] };
  const hosts = new Set(affected.flatMap(({ nodeIds }) => nodeIds));
  const involved = nodes.filter(({ isReady, isSelf }) => isReady || isSelf);
  return {
    parts: new Map(involved.map(({ id }) => [id, part])),
    required: involved.filter(({ id, isSelf }) => isSelf || hosts.has(id)).map(({ id }) => id),
  };
}

/** A task without any network may still have Shoal's resolver, so only its count can tell. */
function checkResolvers(named: readonly Party[]): void {
  const [first] = named;
  if (first?.isOnHost && named.every(({ isOnHost }) => isOnHost))
    throw invalidFault(
      `${first.names[0]} uses the host's network and its DNS servers, so the fault would affect nothing: attach it to an overlay network instead`,
    );
}

/** Returns the parties at whose interfaces packets are shaped. */
function listShaping(matcher: Matcher, parties: readonly Party[]): Party[] {
  const selectedBy = ({ names }: Party) => names.filter((name) => matcher.isNamed(name));
  // Parties that the same terms select behave alike. One of each class per network keeps this linear.
  const classes = new Map<string, Map<string, Names>>();
  for (const party of parties)
    for (const id of party.networkIds)
      classes.getOrInsertComputed(id, () => new Map()).set(selectedBy(party).join(), party.names);
  const external = matcher.listExternal();
  return parties.filter(({ names, networkIds, isOnHost }) => {
    if (isOnHost) return false;
    const sendsTo = (peer: Names) => matcher.match(names, peer).length > 0;
    return (
      external.some((peer) => sendsTo(peer.names) || matcher.match(peer.names, names).length > 0) ||
      networkIds
        .flatMap((id) => [...(classes.get(id)?.values() ?? [])])
        .some((peer) => sendsTo(peer) || matcher.match(peer, names).some(({ to }) => to.isReplica))
    );
  });
}

function explainNoTraffic(
  { sides }: Between,
  texts: readonly string[],
  named: readonly Party[],
): string {
  const onHost = named.find(({ isOnHost }) => isOnHost)?.names[0];
  if (onHost !== undefined)
    return `${onHost} uses the host's network, so the fault would affect nothing: name its nodes instead, with 'paths: all'`;
  if (named.length === 0)
    return `no task is on either side, so the fault would affect nothing: write for example service:web-${sides[0]?.[0]}`;
  const advice = sides.some((side) => side.length === 0)
    ? `for the traffic within it, write ${sides.flat().join()}-${sides.flat().join()}`
    : "see 'docker network inspect'";
  return `${texts.join(' and ')} share no overlay network, so the fault would affect nothing: ${advice}`;
}
