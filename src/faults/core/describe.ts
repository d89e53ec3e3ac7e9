/** The wording that the CLI and all reports use for what a fault did. */
import type { Fault, FaultKind, ListedFault } from '../wire/messages.ts';
import { isDnsEffect } from '../wire/syntax.ts';

type Counted = Pick<ListedFault, 'affected'>;

/** Whether all nodes have reported, and none has affected a packet or a task. */
export const affectedNothing = ({ affected }: Counted): boolean =>
  affected !== undefined && affected.count === 0 && !affected.isPartial;

export function describeAffected({ affected }: Counted): string {
  if (affected === undefined) return '-';
  const { count, unit, isPartial } = affected;
  if (count === 0) return isPartial ? 'unknown' : 'nothing';
  return `${isPartial ? 'at least ' : ''}${count} ${count === 1 ? unit.replace(/ies$/, 'y').replace(/s$/, '') : unit}`;
}

const DISK_ADVICE: Partial<Record<FaultKind, string>> = {
  'disk-slow':
    'the application neither synced a file nor read an uncached one: make it sync its writes, or raise the load',
  'disk-full':
    "no file was created or grew, as when a log is preallocated: write more, or use 'disk-error'",
  'disk-error': "the application did not use its volumes: add 'writes', or raise 'for'",
};

/** The remedy for a fault that has affected nothing. */
export const adviseOnMissed = ({ effect }: Pick<Fault, 'effect'>): string =>
  isDnsEffect(effect)
    ? 'its tasks sent no matching query; they may cache names, keep their connections or have no overlay network. Check the names, make the fault outlast their cache, or add a reset that makes them reconnect'
    : (DISK_ADVICE[effect.kind] ?? 'check its sides, and that traffic flows between them');

/** Says whether traffic can avoid a network fault. Returns `-` for other faults. */
export function describePaths(
  fault: Pick<Fault, 'effect' | 'between' | 'paths' | 'planes'>,
): string {
  const { effect, between, paths, planes } = fault;
  if (
    ['pause', 'kill', 'stop', 'crash', 'reboot'].includes(effect.kind) ||
    effect.kind.startsWith('disk-')
  )
    return '-';
  if (isDnsEffect(effect)) return '-';
  if (effect.kind === 'uplink-down') return 'one uplink';
  if (between !== undefined || paths === 'all') return 'all paths';
  return planes.length > 0 ? 'direct link, may be relayed' : '-';
}
