import type { Pin } from '../../../../model/pins.ts';
import type { ReplicaPlan } from '../../core/replicas.ts';

export type ServicePin = Pick<Pin, 'slot' | 'nodeId' | 'data'> & { readonly service: string };

/** A replica of a global service has slot 0. */
export type Replica = Pick<ServicePin, 'service' | 'slot'> & { readonly nodeId: string };

export const nameItem = ({ service, slot, nodeId }: Replica) =>
  `${service}.${slot > 0 ? slot : nodeId}`;

/** `suffix` is a slot or a node's id. */
export function splitItem(item: string) {
  const at = item.lastIndexOf('.');
  return { name: item.slice(0, Math.max(at, 0)), suffix: item.slice(at + 1) };
}

/** Returns the pin, and all that share data with it directly or indirectly. They change nodes together. */
export function listSharing(pins: readonly ServicePin[], pin: ServicePin): ServicePin[] {
  const local = pins.filter(({ nodeId }) => nodeId === pin.nodeId);
  const group = new Set([pin]);
  for (const { data } of group)
    for (const other of local) if (other.data.some((name) => data.includes(name))) group.add(other);
  return [...group];
}

/**
 * Pins a group to the node with the restored data. On a new node, volumes that are excluded from backups may start empty.
 * Those in another item's backup keep their claims, so their replicas wait for that restore.
 */
export function planPinChanges(
  group: readonly ServicePin[],
  nodeId: string,
  restored: readonly string[],
  plans: readonly Pick<ReplicaPlan, 'item' | 'replica'>[],
) {
  const items = new Set(group.map(nameItem));
  const covered = plans
    .filter(({ item }) => items.has(item))
    .flatMap(({ replica }) => replica.sources.map(({ source }) => source));
  return group.flatMap(({ service, slot, data, nodeId: from }) => {
    const isMoved = from !== nodeId;
    const accepted = data.filter(
      (name) => restored.includes(name) || (isMoved && !covered.includes(name)),
    );
    // An empty name moves the pin and accepts no volume.
    if (isMoved && accepted.length === 0) accepted.push('');
    return accepted.map((only) => ({ service, slot, nodeId, only }));
  });
}
