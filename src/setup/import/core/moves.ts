// Decides which services a cutover moves, in which order, and which of them belong together.

import { specError } from '../../../cli/error.ts';
import { PREDEFINED_NETWORKS } from '../../../model/service-model.ts';
import type { ImportStep, ServiceMove } from './plan.ts';

/** Interrupted cutovers; then exclusive services, on which others may depend; in each group first those without ports. */
function rank({ isResumed, pending: { ports, isExclusive } }: ServiceMove): number {
  return isResumed ? -1 : (isExclusive ? 0 : 2) + Math.sign(ports.length);
}

export const waitingOf = (steps: readonly ImportStep[]): ServiceMove[] =>
  steps.flatMap(({ move }) => move ?? []).sort((a, b) => rank(a) - rank(b));

/**
 * The services to move, in order.
 *
 * @param named `undefined`: all that wait.
 * @throws CliError if the plan has a reason against one of them.
 */
export function selectMoves(
  steps: readonly ImportStep[],
  named: readonly string[] | undefined,
): ServiceMove[] {
  const refusal = (name: string, reason: string) => specError(`nothing was moved: ${name}`, reason);
  const skipped = steps.find(
    ({ kind, name, action }) => kind === 'service' && action === 'skip' && named?.includes(name),
  );
  if (skipped !== undefined) throw refusal(skipped.name, skipped.notes.join('; '));
  const waiting = waitingOf(steps);
  const moves =
    named === undefined
      ? waiting
      : [...new Set(named)].flatMap((name) => waiting.filter((one) => one.name === name));
  for (const { name, obstacle, mayLackData } of moves) {
    if (obstacle !== undefined) throw refusal(name, obstacle);
    if (mayLackData && named === undefined)
      throw refusal(
        name,
        `may start without its data: copy the data or add a constraint, then run 'shoal import --cutover ${name}'`,
      );
  }
  return moves;
}

/** Whether one may need the other, and does not find it while they are served by different swarms. */
export function areTied(a: ServiceMove, b: ServiceMove): boolean {
  return (
    a !== b &&
    (a.pending.isExclusive || b.pending.isExclusive) &&
    a.networks.some((name) => !PREDEFINED_NETWORKS.has(name) && b.networks.includes(name))
  );
}

/** The moved services that must return to Docker, because services that stay there are tied to them. */
export function tiedTo(
  staying: readonly ServiceMove[],
  moved: readonly ServiceMove[],
): ServiceMove[] {
  const group = new Set(staying);
  // The iteration includes what is added meanwhile.
  for (const one of group) for (const other of moved) if (areTied(one, other)) group.add(other);
  return moved.filter((one) => group.has(one));
}
