/**
 * The store's record of a switch that replaces the data of several replicas as one. It is the decision of a two-phase
 * commit, and stays until every member's node has applied it.
 */

export interface SwitchMember {
  readonly item: string;
  /** The node with the restored data. */
  readonly nodeId: string;
  /** The node to which the replica was pinned before. */
  readonly formerNodeId: string;
  /** The volumes and paths that its pin accepts after a commit. */
  readonly sources: readonly string[];
}

export type SwitchDecision = 'commit' | 'abort';

export interface GroupSwitch {
  readonly attempt: string;
  /** Those that have yet to apply the decision. */
  readonly members: readonly SwitchMember[];
  /** The store's version at the last change. The leader takes over a switch that has stopped changing. */
  readonly version: number;
  readonly decision?: SwitchDecision;
}

export type SwitchEvent = { readonly type: 'switch'; readonly attempt: string } & (
  | { readonly change: 'begin'; readonly members: readonly SwitchMember[] }
  | { readonly change: 'renew' | SwitchDecision }
  | { readonly change: 'resolved'; readonly item: string }
);

/** The first decision is final. A switch does not begin while an undecided one has any of its members. */
export function applySwitchEvent(
  all: readonly GroupSwitch[],
  event: SwitchEvent,
  version: number,
): readonly GroupSwitch[] {
  const { attempt } = event;
  const old = all.find((one) => one.attempt === attempt);
  if (event.change === 'begin') {
    const items = new Set(event.members.map(({ item }) => item));
    const isBusy = all.some(
      ({ decision, members }) => !decision && members.some(({ item }) => items.has(item)),
    );
    return old || isBusy ? all : [...all, { attempt, members: event.members, version }];
  }
  if (old === undefined || (event.change === 'resolved') !== (old.decision !== undefined))
    return all;
  const next: GroupSwitch =
    event.change === 'resolved'
      ? { ...old, version, members: old.members.filter(({ item }) => item !== event.item) }
      : { ...old, version, ...(event.change !== 'renew' && { decision: event.change }) };
  return all.flatMap((one) => (one !== old ? one : next.members.length > 0 ? next : []));
}
