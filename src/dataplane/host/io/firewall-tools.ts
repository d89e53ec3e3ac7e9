/** Decides which firewall tools the host has. The operator may install or remove them at any time. */
import type { FirewallGap } from '../../../model/problem-texts.ts';
import { GUARD_TABLE } from '../core/guard-items.ts';
import type { TableItem } from '../core/items.ts';
import { hasIptables } from './iptables.ts';
import { hasNftables, hasNftRules, probeNft } from './nftables.ts';

/** Returns what the host has instead of a working nft, or `undefined` if it has one. */
export async function findFirewallGap(): Promise<FirewallGap | undefined> {
  const { isUsable, error } = await probeNft();
  if (isUsable) return undefined;
  const cause = error === undefined ? {} : { nftError: error };
  if (await hasIptables()) return { fallback: 'iptables', ...cause };
  return { fallback: hasNftRules('inet', GUARD_TABLE) ? 'old_rules' : 'none', ...cause };
}

export const canLoadRules = (gap: FirewallGap | undefined): boolean =>
  gap === undefined || gap.fallback === 'iptables';

export const hasFirewallTool = async (): Promise<boolean> => canLoadRules(await findFirewallGap());

/**
 * Returns whether rules belong in this table instead of iptables. A table that has outlasted nft stays in use: it still
 * works, and cannot be deleted.
 */
export async function usesTable(family: TableItem['family'], name: string): Promise<boolean> {
  return (await hasNftables()) || hasNftRules(family, name);
}

/** Returns the log level for a firewall rule that failed. On a host without any firewall tool, one warning covers them all. */
export async function firewallFailureLevel(): Promise<'debug' | 'warn'> {
  return (await hasFirewallTool()) ? 'warn' : 'debug';
}
