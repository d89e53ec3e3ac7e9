/** These functions compare the claims of pins with the copies that the nodes have listed. */
import {
  checkDataCopy,
  type DataWait,
  readMark,
  type VolumeRuntime,
} from '../../../model/data-identity.ts';
import { isClaimOf, listPinnedVolumes, type Pin } from '../../../model/pins.ts';
import type { SwarmVolumes } from '../../../model/volumes.ts';

type VolumeNode = SwarmVolumes['nodes'][number];

/** Returns whether the node's list may lack volumes of this runtime. */
export const isUnlisted = ({ error, isEngineAway }: VolumeNode, runtime: VolumeRuntime) =>
  error !== undefined || (isEngineAway === true && runtime === 'engine');

/** Returns why the replica would not start on what the node has of its volumes, or of the one named. */
export function checkNodeData(pin: Pin, node: VolumeNode, only?: string): DataWait | undefined {
  for (const claim of listPinnedVolumes(pin)) {
    const { name, runtime = 'engine' } = claim;
    if (name !== (only ?? name)) continue;
    const volume = node.volumes.find((one) => isClaimOf(claim, one));
    if (volume === undefined && isUnlisted(node, runtime))
      return { reason: 'unknown', volume: name, other: node.error ?? 'its engine does not answer' };
    const wait = checkDataCopy({ ...claim, runtime }, volume);
    if (wait !== undefined) return wait;
  }
  return undefined;
}

export interface CopyFacts {
  readonly volume: string;
  /** The node's host name. */
  readonly node: string;
  readonly state: 'empty' | 'superseded' | 'present' | 'unknown';
  readonly usedAtMs?: number | undefined;
}

/** Lists the copies of these volumes, the one that was used last first. A node that does not answer may have one. */
export function listCopies({ nodes }: SwarmVolumes, names: readonly string[]): CopyFacts[] {
  const copies = nodes.flatMap(({ hostname: node, volumes, error, isEngineAway }) =>
    names.flatMap((volume): CopyFacts[] => {
      const found = volumes.find(({ name }) => name === volume);
      if (found === undefined)
        return error !== undefined || isEngineAway ? [{ volume, node, state: 'unknown' }] : [];
      const { superseded, usedAtMs } = readMark(found) ?? {};
      const state = found.isEmpty ? 'empty' : superseded ? 'superseded' : 'present';
      return [{ volume, node, state, usedAtMs }];
    }),
  );
  return copies.sort((a, b) => (b.usedAtMs ?? 0) - (a.usedAtMs ?? 0));
}
