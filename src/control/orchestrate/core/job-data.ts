/**
 * Brings a job without a pin together with the pinned volumes that it mounts. It gets no pin of its own, so each run
 * goes where the data is then.
 */
import {
  choosesNodes,
  findHolders,
  isPinned,
  listFollowed,
  mountsVolume,
} from '../../../model/pins.ts';
import type { ServiceObject } from '../../../model/service-model.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import type { Draft } from './draft.ts';
import { isAllowed } from './outdated.ts';
import { findCommonPins, type ReplicaPin } from './pin-places.ts';
import type { View } from './view.ts';

/**
 * Returns the pins on whose nodes a job's task finds all its pinned volumes, best first, or why it must wait. The list is
 * empty if it can run anywhere. Constraints win, so that a job can restore a backup on another node.
 */
export function locateJobData(
  draft: Draft,
  slot: number,
  pins: readonly ReplicaPin[],
): readonly ReplicaPin[] | string {
  const { view } = draft.scope;
  const services = [...view.services()].filter(({ pendingDelete }) => !pendingDelete);
  const names = new Set(services.map(({ spec }) => spec.name));
  const holders: ReplicaPin[][] = [];
  for (const volume of listFollowed(draft.service.spec, slot)) {
    const all = findHolders(pins, volume);
    const owner =
      all.length === 0 &&
      services.find((one) => isUnplaced(view, one) && mountsVolume(one.spec, volume))?.spec;
    if (owner && !pins.some(({ service }) => service === owner.name))
      return writeReason('dataUnplaced', { service: owner.name });
    // The pin of a removed service counts only if nothing newer has the volume, and its node still exists.
    const current = all.filter(({ service }) => names.has(service));
    const known = current.length > 0 ? current : all.filter(({ nodeId }) => view.node(nodeId));
    holders.push(known.filter(({ nodeId }) => mayRunOn(draft, nodeId)));
  }
  return findCommonPins(holders, slot);
}

/** A removed node cannot be compared with constraints, so a job that names its nodes is taken to mean others. */
function mayRunOn(draft: Draft, nodeId: NodeId): boolean {
  const node = draft.scope.view.node(nodeId);
  return node ? isAllowed(draft, node) : !choosesNodes(draft.service.spec);
}

function isUnplaced(view: View, service: ServiceObject): boolean {
  const { mode, name } = service.spec;
  const isWanted = mode.kind === 'replicated' && mode.replicas > 0;
  return isWanted && isPinned(service, undefined) && view.pinsOf(name) === undefined;
}

/** A deployment may create a job just before the pinned service whose volume it fills. @returns That job's nodes. */
export function listSeededNodes({ scope: { view }, service }: Draft): NodeId[] {
  return [...view.services()]
    .filter(({ spec }) => listFollowed(spec, 1).some((one) => mountsVolume(service.spec, one)))
    .flatMap(({ id }) => [...view.tasksOfService(id)].flatMap(({ nodeId }) => nodeId ?? []));
}
