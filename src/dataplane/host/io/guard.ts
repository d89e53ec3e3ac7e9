import { existsSync } from 'node:fs';
import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import type { Logger } from '../../../base/logger.ts';
import { createProblem, type FirewallGap } from '../../../model/problem-texts.ts';
import { GUARD_TABLE, guardItems } from '../core/guard-items.ts';
import { canLoadRules, findFirewallGap, usesTable } from './firewall-tools.ts';
import type { HostState } from './host-state.ts';

export const GUARD_OWNER = 'data port guard';
/** A check starts no process unless a program has changed. */
const CHECK_INTERVAL_MS = 4000;

/**
 * Declares `guardItems`, with nftables or else with iptables. Every node in a swarm has the guard, so this is also where a
 * change of the host's firewall tools is noticed. Without any tool the chains stay declared and missing.
 */
export class DataPortGuard {
  #gap: FirewallGap | undefined;
  #stopChecks: (() => void) | undefined;
  readonly #host: HostState;
  readonly #log: Logger;
  readonly #onInstalled: () => void;

  /** @param onInstalled Called when the host has got its first firewall tool, or nftables in addition to iptables. */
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
    this.#stopChecks ??= addHousekeeping(
      () => void this.#checkTools().catch(() => {}),
      CHECK_INTERVAL_MS,
    );
    return this.#host.follow(GUARD_OWNER, ['tables'], async () => {
      await this.#checkTools();
      if (await usesTable('inet', GUARD_TABLE)) return guardItems(port, overlayLinks);
      const programs = existsSync('/proc/sys/net/ipv6') ? ['iptables', 'ip6tables'] : ['iptables'];
      return guardItems(port, overlayLinks, programs);
    });
  }

  /** Stops looking for tools, and leaves the rules in place. */
  stop(): void {
    this.#stopChecks?.();
  }

  async #checkTools(): Promise<void> {
    const gap = await findFirewallGap();
    const before = this.#gap;
    if (JSON.stringify(gap) === JSON.stringify(before)) return;
    this.#gap = gap;
    this.#host.onToolsChanged(canLoadRules(gap));
    if (gap !== undefined && !canLoadRules(gap)) {
      const { text, remedy } = createProblem('data_port_open/no_firewall', { gap });
      this.#log.warn({ problem: text, remedy }, 'no firewall tool');
    } else if (gap === undefined || !canLoadRules(before)) {
      this.#log.info({ tool: gap?.fallback ?? 'nftables' }, 'firewall tool found');
      this.#onInstalled();
    }
  }
}
