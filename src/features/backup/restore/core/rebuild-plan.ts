import { compareNames } from '../../../../base/compare-names.ts';
import { formatUtc } from '../../../../model/cron.ts';
import { hasUntrustedMark } from '../../../../model/untrusted.ts';
import { type Backup, isUsable } from '../../core/catalog.ts';
import type { FormerNode, FormerReplica, FormerSwarm } from '../wire/requests.ts';
import { sortBackups } from './latest-backup.ts';
import { splitItem } from './pin-changes.ts';

/**
 * Chooses a state, and the backup of each item that goes with it. The latest state gets the latest data, even from a later
 * run in which saving the state failed.
 */
export function chooseBackups(all: readonly Backup[], wanted: string | undefined) {
  const backups = sortBackups(all);
  const states = backups.filter(({ method }) => method === 'state');
  const latest = [...new Map(states.toReversed().map((one) => [one.swarm, one])).values()];
  if (latest.length === 0)
    throw new Error('the repository has no backup of a swarm: check its location');
  const state = wanted === undefined ? latest[0] : states.find(({ id }) => id === wanted);
  if (state === undefined || (wanted === undefined && latest.length > 1)) {
    const choices = [...new Set([...latest, ...states])]
      .slice(0, 20)
      .map(({ id, swarm, atMs }) => `${id} (swarm ${swarm}, ${formatUtc(atMs)})`);
    const cause = state ? 'has backups of several swarms' : `has no state backup ${wanted}`;
    throw new Error(`the repository ${cause}: pass --backup with one of ${choices.join(', ')}`);
  }
  const own = backups.filter(({ swarm }) => swarm === state.swarm);
  const isNoLater = ({ era, run }: Backup) =>
    era === state.era ? run <= state.run : era < state.era;
  const eligible = latest.includes(state) ? own : sortBackups(own, state.era).filter(isNoLater);
  const items = new Map(
    [...eligible.filter(isUsable), ...eligible.filter((one) => !isUsable(one))]
      .toReversed()
      .map((one) => [one.item, one]),
  );
  const images = own.find(({ method, atMs }) => method === 'images' && atMs === state.atMs);
  return { state, items, images: images ?? items.get('images') };
}

/** Lists the backups of global services on the former nodes. */
export function listFormerGlobals(
  { nodes, items }: Pick<FormerSwarm, 'nodes' | 'items'>,
  successors: ReadonlyMap<FormerNode, { readonly id: string }>,
): FormerReplica[] {
  return Object.entries(items).flatMap(([item, backup]) => {
    const { name, suffix } = splitItem(item);
    const node = nodes.find(({ id }) => id === suffix);
    return node ? { service: name, backup, successorId: successors.get(node)?.id } : [];
  });
}

type Named = Pick<FormerNode, 'hostname' | 'address'>;

/** Pairs former nodes with new hosts: by host name, then by address, and then in order, trusted nodes and those with data first. */
export function matchHosts<Host extends Named>(
  nodes: readonly FormerNode[],
  hosts: readonly Host[],
): Map<FormerNode, Host> {
  const sorted = nodes.toSorted(
    (a, b) =>
      Number(hasUntrustedMark(a.labels)) - Number(hasUntrustedMark(b.labels)) ||
      Number(b.hasData) - Number(a.hasData) ||
      compareNames(a.hostname, b.hostname),
  );
  const rules: readonly ((node: Named, host: Named) => boolean)[] = [
    (node, host) => node.hostname.toLowerCase() === host.hostname.toLowerCase(),
    (node, host) => node.address === host.address,
    () => true,
  ];
  const pairs = new Map<FormerNode, Host>();
  const free = new Set(hosts);
  for (const matches of rules)
    for (const node of sorted.filter((one) => !pairs.has(one))) {
      const host = free.values().find((one) => matches(node, one));
      if (host === undefined) continue;
      pairs.set(node, host);
      free.delete(host);
    }
  return pairs;
}
