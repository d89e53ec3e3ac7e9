/** Decides whether the host has nftables. The operator may install or remove it at any time. */
import type { FirewallGap } from '../../../model/problem-texts.ts';
import { hasNftables, probeNft } from './nftables.ts';

/** Returns `undefined` if the host has a working nft. */
export async function findFirewallGap(): Promise<FirewallGap | undefined> {
  const { isUsable, error } = await probeNft();
  if (isUsable) return undefined;
  return error === undefined ? {} : { nftError: error };
}

/** Returns the log level for a firewall rule that failed. On a host without nftables, one warning covers them all. */
export async function firewallFailureLevel(): Promise<'debug' | 'warn'> {
  return (await hasNftables()) ? 'warn' : 'debug';
}
