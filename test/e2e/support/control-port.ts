import { until } from '../../support/until.ts';
import type { TestLab } from './lab.ts';
import { leaderOf } from './managers.ts';
import { EVENT_TIMEOUT_MS } from './process.ts';

/** Drops what arrives at a node's control port, from one address if given. @returns Removes the rule. */
export async function closePort(lab: TestLab, node: string, from?: string) {
  const rule = `iifname eth0 ${from ? `ip saddr ${from}` : ''} tcp dport 2377 drop`;
  await lab.on(
    node,
    'nft',
    `table inet wall { chain c { type filter hook input priority 0; ${rule}; }; }`,
  );
  return () => lab.on(node, 'nft', 'delete table inet wall');
}

export const untilReplaced = (lab: TestLab, leader: string) =>
  until(`${leader} is replaced`, 6 * EVENT_TIMEOUT_MS, async () => {
    const now = await leaderOf(lab, leader);
    return now === leader ? undefined : now;
  });
