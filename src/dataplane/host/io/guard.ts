import { existsSync } from 'node:fs';
import { isInstalled } from '../../../base/io/is-installed.js';
import type { Logger } from '../../../base/logger.js';
import { createProblem, type FirewallGap } from '../../../model/problem-texts.js';
import { guardItems } from '../core/guard-items.js';
import type { HostState } from './host-state.js';
import { hasIptables } from './iptables.js';
import { hasNftables } from './nftables.js';

export const GUARD_OWNER = 'data port guard';

/** Returns why this host cannot load any firewall rule, or `undefined` if it has nftables or iptables. */
export async function findFirewallGap(): Promise<FirewallGap | undefined> {
  if ((await hasNftables()) || (await hasIptables())) return undefined;
  return isInstalled('nft') ? 'nft_unusable' : 'not_installed';
}

/** Returns the log level for a firewall rule that failed. On a host without any firewall tool, one warning covers them all. */
export async function firewallFailureLevel(): Promise<'debug' | 'warn'> {
  return (await findFirewallGap()) ? 'debug' : 'warn';
}

/**
 * Declares `guardItems`, with nftables or else with iptables. Every node in a swarm has the guard, so this is also where a
 * host without either tool is noticed. Its chains then stay declared and missing, and each retry looks for the tools again.
 */
export class DataPortGuard {
  #gap: FirewallGap | undefined;
  readonly #host: HostState;
  readonly #log: Logger;
  readonly #onInstalled: () => void;

  /** @param onInstalled Called when a host that had no firewall tool has got one. */
  constructor(host: HostState, log: Logger, onInstalled: () => void = () => {}) {
    this.#host = host;
    this.#log = log;
    this.#onInstalled = onInstalled;
  }

  get gap(): FirewallGap | undefined {
    return this.#gap;
  }

  /** @returns The result of `HostState.want`. */
  set(port: number, overlayLinks: readonly string[]): Promise<string | undefined> {
    return this.#host.follow(GUARD_OWNER, [], async () => {
      this.#setGap(await findFirewallGap());
      const programs = existsSync('/proc/sys/net/ipv6') ? ['iptables', 'ip6tables'] : ['iptables'];
      return guardItems(port, overlayLinks, (await hasNftables()) ? undefined : programs);
    });
  }

  #setGap(gap: FirewallGap | undefined): void {
    if (gap === this.#gap) return;
    this.#gap = gap;
    this.#host.setFirewallGap(GUARD_OWNER, gap !== undefined);
    if (gap === undefined) {
      this.#log.info({}, 'firewall tool found');
      this.#onInstalled();
    } else {
      const { text, remedy } = createProblem('data_port_open/no_firewall', { gap });
      this.#log.warn({ problem: text, remedy }, 'no firewall tool');
    }
  }
}
