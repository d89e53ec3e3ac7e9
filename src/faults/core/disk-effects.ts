/** What the disk faults of tasks do to each kind of access. */
import { sumOf } from '../../base/collections.ts';
import type { Effect, FaultKind } from '../wire/messages.ts';

/**
 * `read`: of data that is not cached. `sync`: a flush, or a direct write. `grow`: creates or extends a file.
 * `change`: overwrites, shrinks, renames or removes one.
 */
export type DiskAccess = 'read' | 'sync' | 'grow' | 'change';

/** A buffered write does not wait for a slow disk, and a full disk can still overwrite and delete. */
export function affectsAccess(kind: FaultKind, access: DiskAccess): boolean {
  if (kind === 'disk-slow') return access === 'read' || access === 'sync';
  return kind === 'disk-error' || (kind === 'disk-full' && access === 'grow');
}

/** Combines the effects that apply to one access. The delay comes first. */
export function combineEffects(effects: readonly Effect[]) {
  const has = (kind: FaultKind) => effects.some((effect) => effect.kind === kind);
  const refusal = has('disk-full') ? 'ENOSPC' : undefined;
  return {
    delayMs: sumOf(effects, (effect) => (effect.kind === 'disk-slow' ? effect.ms : 0)),
    errorCode: has('disk-error') ? 'EIO' : refusal,
  };
}
