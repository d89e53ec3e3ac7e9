/**
 * Restores replicas on shared storage. A fence holds only on the node that swaps the data, so the replica is pinned to
 * that node for the time of the restore. If the swap stays unfinished, so does the pin: only that node can complete it.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '../../../../base/error.ts';
import { isBelow } from '../../../../base/paths.ts';
import type { Manager } from '../../../../control/index.ts';
import { listLastingMounts } from '../../../../model/lasting-data.ts';
import { listData, toMounting } from '../../../../model/pins.ts';
import { isTerminal, slotName } from '../../../../model/service-model.ts';
import { locateMount, mayHaveShare } from '../../../../model/shared-storage.ts';
import { mayBeWriting } from '../../../../model/single-writers.ts';
import { hasLiveHost } from '../../../../model/swarm-model.ts';
import { isWanted } from '../../../../model/task-predicates.ts';
import { describeSharedReplica, type SharedReplica } from '../../core/shared-replicas.ts';
import { findBackups } from '../../node/state.ts';
import { type ServicePin, splitItem } from '../core/pin-changes.ts';
import { findService } from './tasks.ts';

const POLL_MS = 200;
/** A task reports within this time that its fence has been lifted. */
const UNFENCE_MS_MAX = 20_000;

export interface RestoredItem {
  readonly item: string;
  readonly nodeId?: string | undefined;
}

function describeItem(manager: Manager, item: string): SharedReplica | undefined {
  const { name, suffix } = splitItem(item);
  const service = /^[1-9]\d{0,8}$/.test(suffix) ? findService(manager, name) : undefined;
  return service && describeSharedReplica(manager, service, Number(suffix));
}

const canPin = ({ service, pin }: SharedReplica) => listData(service.spec, pin.slot).length > 0;

/** Returns the place of a replica whose volumes all have a driver. No pin or fence can hold it, so it must be stopped. */
export function findUnpinnable(manager: Manager, item: string): ServicePin | undefined {
  const replica = describeItem(manager, item);
  return replica && !canPin(replica)
    ? { ...replica.pin, service: replica.service.spec.name }
    : undefined;
}

/** Throws if a task on any node writes to one of these shared volumes, or is about to. */
export function requireUnused(manager: Manager, volumes: readonly string[]): void {
  for (const task of volumes.length > 0 ? manager.group.replica.state.rows('task') : []) {
    const node = manager.node(task.nodeId ?? '');
    const isReachable = node !== undefined && (node.state !== 'down' || hasLiveHost(node));
    const isPending = isWanted(task) && !isTerminal(task.status.state);
    if (!isPending && !(isReachable && mayBeWriting(task))) continue;
    const used = listLastingMounts(toMounting(task), task.slot).find(({ source }) =>
      volumes.includes(source),
    );
    if (used !== undefined)
      throw new Error(
        `${slotName(task)} writes to the shared volume ${used.source}: stop it first, with 'shoal service scale ${task.serviceName}=0'`,
      );
  }
}

function findShared(manager: Manager, { item, nodeId }: RestoredItem): SharedReplica | [] {
  const replica = describeItem(manager, item);
  if (replica === undefined || !canPin(replica)) return [];
  const node = manager.node(nodeId ?? replica.pin.nodeId);
  if (node?.state !== 'ready' || !replica.places.every((place) => mayHaveShare(node, place)))
    throw new Error(
      `${item} cannot be restored on ${node?.description.hostname ?? nodeId}, which is not ready or lacks its shared storage: see 'shoal status'`,
    );
  return { ...replica, pin: { ...replica.pin, nodeId: node.id } };
}

/** The restore stops the writers on its own node, and no others. */
function checkOtherWriters(manager: Manager, { item, pin, places }: SharedReplica): void {
  for (const task of manager.group.replica.state.rows('task')) {
    if (task.nodeId === pin.nodeId || !mayBeWriting(task)) continue;
    const node = manager.node(task.nodeId ?? '');
    if (node === undefined || (node.state === 'down' && !hasLiveHost(node))) continue;
    const overlaps = listLastingMounts(toMounting(task), task.slot)
      .map(locateMount)
      .some(
        (one) =>
          mayHaveShare(node, one) &&
          places.some((place) => isBelow(one, place) || isBelow(place, one)),
      );
    if (overlaps)
      throw new Error(
        `${slotName(task)} writes to the data of ${item} on ${node.description.hostname}: stop it first, with 'shoal service scale ${task.serviceName}=0'`,
      );
  }
}

async function awaitUnfenced(
  manager: Manager,
  replicas: readonly SharedReplica[],
): Promise<boolean> {
  const isFenced = ({ item, service, pin }: SharedReplica) =>
    manager.node(pin.nodeId)?.state !== 'ready' ||
    findBackups(manager)?.switches?.some(({ members }) =>
      members.some((one) => one.item === item),
    ) ||
    manager
      .tasksOfService(service.id)
      .some(({ status }) => !isTerminal(status.state) && status.data?.wait?.reason === 'restoring');
  const endMs = performance.now() + UNFENCE_MS_MAX;
  while (replicas.some(isFenced) && performance.now() < endMs) await delay(POLL_MS);
  return !replicas.some(isFenced);
}

/** Runs a restore while those of its replicas that are on shared storage are pinned. */
export async function whilePinned<Result>(
  manager: Manager,
  items: readonly RestoredItem[],
  work: () => Promise<Result>,
  isDrill = false,
): Promise<Result> {
  const replicas = items.flatMap((one) => findShared(manager, one));
  if (replicas.length === 0) return work();
  if (!isDrill) for (const replica of replicas) checkOtherWriters(manager, replica);
  const names = [...new Set(replicas.map(({ service }) => service.spec.name))];
  const release = () =>
    manager.changePins(names.map((service) => ({ service, slot: 1, keepsTasks: true })));
  await manager.changePins(
    replicas.map(({ service, pin: { slot, nodeId } }) => ({
      service: service.spec.name,
      slot,
      nodeId,
    })),
  );
  const result = await work().catch(async (error) => {
    if (isDrill || (await awaitUnfenced(manager, replicas))) await release();
    else
      throw new Error(
        `${errorMessage(error)}; ${names.join(', ')} stays pinned: after a complete restore, stop it and run 'shoal volume release ${names[0]}'`,
      );
    throw error;
  });
  await release();
  return result;
}
