/**
 * While a manager of 0.9 leads, it would decide requests by its own rules and defaults. So an upgraded manager forwards
 * only what keeps the swarm running and lets an operator finish the upgrade: Shoal's own commands, and changes of nodes.
 */
import type { CommandBody, Transaction } from '../control/store/index.ts';
import { SwarmError } from '../model/swarm-error.ts';

/** @param isForCaller A client has asked for the command. */
export function mayForwardToPrevious(
  { kind }: CommandBody | Transaction,
  isForCaller: boolean,
): boolean {
  return !isForCaller || kind === 'node_update' || kind === 'node_remove';
}

export const changesPaused = (): SwarmError =>
  new SwarmError(
    { code: 'SWARM_PRECONDITION' },
    "changes are paused until all managers are upgraded; tasks keep running: run 'shoal node upgrade'",
  );
