import { addHousekeeping } from '../../base/io/housekeeping.ts';
import { isLabNode } from '../../base/lab-node.ts';
import { findFirewallGap } from '../../dataplane/host/index.ts';
import { createProblem } from '../../model/problem-texts.ts';
import type { StartCondition } from './start-condition.ts';

/** A check starts no process while nft works. */
const INTERVAL_MS = 4000;

/**
 * Keeps a node without nftables from starting tasks, which could forge overlay frames and reach unpublished ports.
 * A lab is exempt: it is no sandbox, and runs only its owner's tasks.
 *
 * @returns Stops the checks. It resolves after the first one, so that no task starts before it.
 */
export async function watchNftables(condition: StartCondition): Promise<() => void> {
  if (isLabNode(process.env)) return () => {};
  const check = async () => {
    const gap = await findFirewallGap();
    condition.set('nftables', gap && createProblem('host_state/no_nftables', { gap }));
  };
  await check();
  return addHousekeeping(() => void check().catch(() => {}), INTERVAL_MS);
}
