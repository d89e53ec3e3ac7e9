import { existsSync } from 'node:fs';
import { guardItems } from '../core/guard-items.js';
import type { HostState } from './host-state.js';
import { hasNftables } from './nftables.js';

export const GUARD_OWNER = 'data port guard';

/** Declares `guardItems`, with nftables or else with iptables. @returns The result of `HostState.want`. */
export function guardDataPort(host: HostState, port: number, overlayLinks: readonly string[]) {
  return host.follow(GUARD_OWNER, [], async () => {
    const programs = existsSync('/proc/sys/net/ipv6') ? ['iptables', 'ip6tables'] : ['iptables'];
    return guardItems(port, overlayLinks, (await hasNftables()) ? undefined : programs);
  });
}
