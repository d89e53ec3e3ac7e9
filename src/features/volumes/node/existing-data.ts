/** A replica without a pin may have data already: from a deployment without the label, or from an import. */
import { conflict } from '../../../api/index.ts';
import { compareText, groupBy } from '../../../base/collections.ts';
import type { Manager } from '../../../control/index.ts';
import { isHostImage } from '../../../model/host-image.ts';
import {
  type FileServices,
  isPinned,
  isVolumeName,
  listData,
  listHeldData,
  type PinChange,
} from '../../../model/pins.ts';
import type { ServiceSpec } from '../../../model/service-model.ts';
import { listLocalVolumesAtRisk } from '../../../model/shared-storage.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import type { SwarmVolumes } from '../../../model/volumes.ts';
import { adviseOnReturn, describeLeftData, findLeftData } from '../core/left-data.ts';
import { listWarnings } from '../core/warnings.ts';
import { prepareChangedData } from './changed-data.ts';

/** One transaction of the store holds the pins of this many replicas. */
const SLOTS_MAX = 1_000;

/**
 * Pins new replicas to the nodes on which their volumes have data, before a service is created or updated.
 *
 * @returns Warnings about the service's data.
 * @throws ApiError if more nodes have the data than there are new replicas.
 */
export async function prepareService(
  manager: Manager,
  spec: ServiceSpec,
  survey: () => Promise<SwarmVolumes>,
  file?: FileServices,
): Promise<string[]> {
  const { name, task } = spec;
  const stored = manager.pinsOf(name);
  const warnings = [
    ...listWarnings(spec, manager, file, await warnOfLeftData(manager, spec, survey)),
    ...(await prepareChangedData(manager, spec, survey)),
  ];
  if (!isPinned(spec, stored)) return warnings;
  const service = manager.services().find((one) => one.spec.name === name);
  const { placed, open } = listSlots(manager, spec, service?.id ?? '');
  if (open.length === 0) return warnings;

  const { nodes, pins } = await survey();
  const runtime = isHostImage(task.container.image) ? 'host' : 'engine';
  const allowed = nodes
    .filter(({ id }) => manager.isAllowed(id, task))
    .sort((a, b) => compareText(a.hostname, b.hostname));
  const [first, second] = [listData(spec, 1), listData(spec, 2)];
  const hasOwnNames = first.join() !== second.join();
  // A volume that all replicas mount does not tell where the data of one of them is.
  const namesOf = (slot: number) =>
    listData(spec, slot).filter(
      (one) => isVolumeName(one) && !(hasOwnNames && first.includes(one) && second.includes(one)),
    );
  const changes: PinChange[] = [];
  for (const slots of groupBy(open, (slot) => namesOf(slot).join()).values()) {
    const [slot = 1] = slots;
    const names = namesOf(slot);
    const candidates = allowed.filter(({ id }) => hasOwnNames || !placed.has(id));
    // The scheduler follows the pins that other services have for these volumes.
    const isFollowed = pins.some(
      (pin) =>
        pin.service !== name &&
        listHeldData(pin).some((one) => names.includes(one)) &&
        candidates.some(({ id }) => id === pin.nodeId),
    );
    if (names.length === 0 || isFollowed) continue;
    const holders = candidates.filter(({ volumes }) =>
      volumes.some(
        (one) =>
          one.runtime === runtime && !one.isEmpty && !one.isForeign && names.includes(one.name),
      ),
    );
    if (holders.length > slots.length)
      throw conflict(
        `${names.join(', ')} of service ${name} has data on the nodes ${listNames(holders)}: choose one with 'shoal volume pin ${name}.${slot} NODE', and repeat the command`,
      );
    // The pins are set before the update, so the stored spec must allow them.
    if (holders.length > 0 && service && !isPinned(service.spec, { service: name, pins: [] }))
      throw conflict(
        `${names.join(', ')} of service ${name} has data on ${listNames(holders)}: to pin the service to that data, make this change with 0 replicas, and then scale the service up`,
      );
    for (const [at, { id }] of holders.entries())
      changes.push({ service: name, slot: slots[at] ?? slot, nodeId: id as NodeId });
    const silent = candidates.filter(
      ({ error, isEngineAway }) => error !== undefined || (runtime === 'engine' && isEngineAway),
    );
    if (holders.length < slots.length && silent.length > 0)
      warnings.push(
        `service ${name}: new replicas may start with empty volumes, because those of ${listNames(silent)} are unknown: compare with 'shoal volume ls' when these nodes answer`,
      );
  }
  if (changes.length > 0) await manager.changePins(changes);
  return [...new Set(warnings)];
}

/** Names the earlier data of a service that has run unpinned, also in the update that pins it where it runs now. */
async function warnOfLeftData(
  manager: Manager,
  spec: ServiceSpec,
  survey: () => Promise<SwarmVolumes>,
) {
  const { name } = spec;
  const pins = manager.pinsOf(name);
  const service = manager.services().find((one) => one.spec.name === name);
  const isAtRisk = (one: ServiceSpec) =>
    listLocalVolumesAtRisk(manager, one, service?.id).length > 0;
  const isPinning = isPinned(spec, pins);
  if (!isPinning && !isAtRisk(spec)) return undefined;
  if (service === undefined || !isAtRisk(service.spec)) return undefined;
  const tasks = manager.tasksOfService(service.id);
  // An ordinary update does not wait for all nodes unless the task history shows a move.
  if (!isPinning && findLeftData(tasks).length === 0) return undefined;
  const all = await survey();
  const left = findLeftData(tasks, all);
  const [first] = left;
  if (first === undefined) return undefined;
  const nameOf = (id: string) => all.nodes.find((node) => node.id === id)?.hostname ?? id;
  const state = isPinning ? 'it is pinned where it runs now, but' : 'it is not pinned, and';
  return `${state} ${describeLeftData(left, nameOf)}: ${adviseOnReturn(name, first.slot, nameOf(first.nodeId))}`;
}

const listNames = (nodes: readonly { readonly hostname: string }[]) =>
  nodes.map(({ hostname }) => hostname).join(', ');

/** Returns the nodes of the replicas that have one, and the slots that new replicas will get. */
function listSlots(manager: Manager, { name, mode, task }: ServiceSpec, serviceId: string) {
  const known = [
    ...(manager.pinsOf(name)?.pins ?? []),
    ...manager
      .tasksOfService(serviceId)
      .filter(({ spec, slot }) => listData({ name, labels: {}, task: spec }, slot).length > 0)
      .filter(({ nodeId, desiredState }) => nodeId !== undefined && desiredState !== 'remove'),
  ];
  const used = new Set(known.map(({ slot }) => slot));
  const hasVolumes = task.container.mounts?.some(({ type }) => type === 'volume');
  const count = hasVolumes
    ? Math.min(mode.kind === 'replicated' ? mode.replicas : 1, SLOTS_MAX)
    : 0;
  const open: number[] = [];
  for (let slot = 1; used.size + open.length < count; slot++) if (!used.has(slot)) open.push(slot);
  return { placed: new Set<string | undefined>(known.map(({ nodeId }) => nodeId)), open };
}
