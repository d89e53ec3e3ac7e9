import type { Pin } from '../../../model/pins.ts';
import { writeReason } from '../../../model/task-reasons.ts';

export type Place = Pick<Pin, 'nodeId' | 'hostname'>;

/** A pin of the store, or one that an assignment of this pass will make. */
export interface ReplicaPin extends Place, Pick<Pin, 'slot' | 'data' | 'claims'> {
  readonly service: string;
}

/**
 * Returns the pins whose node has every pinned volume, those of the same slot first, or an error if no node has all.
 *
 * @param byVolume The pins that hold each volume. A volume without any is ignored.
 */
export function findCommonPins(
  byVolume: readonly (readonly ReplicaPin[])[],
  slot: number,
): readonly ReplicaPin[] | string {
  const holders = byVolume.filter((pins) => pins.length > 0);
  const common = holders
    .flat()
    .filter(({ nodeId }) => holders.every((pins) => pins.some((pin) => pin.nodeId === nodeId)))
    .sort((a, b) => Number(b.slot === slot) - Number(a.slot === slot) || a.slot - b.slot);
  if (holders.length === 0 || common.length > 0) return common;
  const hostnames = [...new Set(holders.flat().map(({ hostname }) => hostname))].sort();
  return writeReason('dataSpread', { nodes: hostnames.join(', ') });
}
