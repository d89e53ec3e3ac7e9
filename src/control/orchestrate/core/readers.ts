/**
 * Keeps a service that only reads a volume on the nodes of the service that writes it, as a web server beside its
 * application. Elsewhere it would get an empty volume. It has no pin of its own, so it follows a move.
 */

import { fitsPlacement } from '../../../model/constraint.ts';
import { readLabel } from '../../../model/labels.ts';
import {
  chooseVolumeRuntime,
  findHolders,
  isPinned,
  listWrites,
  type Pin,
} from '../../../model/pins.ts';
import type { ServiceObject, TaskObject } from '../../../model/service-model.ts';
import type { NodeObject } from '../../../model/swarm-model.ts';
import { writeObstacle } from '../../../model/task-reasons.ts';
import type { Filter } from './filters.ts';
import type { View } from './view.ts';

export type ReaderView = Pick<View, 'service' | 'services' | 'nodes' | 'pinsOf'>;

/** Returns the plain volumes that a replicated service without the label `shoal.volumes` mounts read-only. */
export function listReadVolumes({ spec }: ServiceObject): string[] {
  const names = (spec.task.container.mounts ?? []).flatMap(({ type, source, readOnly, volume }) =>
    type === 'volume' && source && readOnly && !volume?.driver?.options?.['device'] ? source : [],
  );
  if (names.length === 0 || spec.mode.kind !== 'replicated') return [];
  return readLabel('shoal.volumes', spec.labels) === undefined ? names : [];
}

/** Returns the writers' pins for each volume that has any. Constraints win: nodes that they exclude do not count. */
function listSources(view: ReaderView, task: TaskObject): { name: string; pins: Pin[] }[] {
  const reader = view.service(task.serviceId);
  const names = reader ? listReadVolumes(reader) : [];
  if (!reader || names.length === 0 || isPinned(reader, view.pinsOf(reader.spec.name))) return [];
  const { placement } = reader.spec.task;
  const runtime = chooseVolumeRuntime(reader.spec);
  const allowed = new Set(
    [...view.nodes()].flatMap((node) => (fitsPlacement(node, placement) ? node.id : [])),
  );
  const services = [...view.services()].filter(({ pendingDelete }) => !pendingDelete);
  return names.flatMap((name) => {
    const written = services.flatMap(({ spec }) =>
      (view.pinsOf(spec.name)?.pins ?? []).filter(
        ({ slot, nodeId }) => allowed.has(nodeId) && listWrites(spec, slot).includes(name),
      ),
    );
    const pins = findHolders(written, { name, runtime });
    return pins.length > 0 ? { name, pins } : [];
  });
}

export const listReaderFilters = (view: ReaderView, task: TaskObject): Filter[] =>
  listSources(view, task).map(({ name, pins }) => ({
    fits: ({ node }) => pins.some(({ nodeId }) => nodeId === node.id),
    explain: writeObstacle('readVolume', { name }),
  }));

/** Where the writer has run without a pin, each node may have a copy that users keep current, so the readers stay. */
export const readsOtherVolume = (view: ReaderView, node: NodeObject, task: TaskObject): boolean =>
  listSources(view, task).some(({ pins }) =>
    pins.every(
      ({ nodeId, isAdopted, movedFrom }) => nodeId !== node.id && (!isAdopted || movedFrom),
    ),
  );
