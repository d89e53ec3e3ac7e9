import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import type { Logger } from '../../../base/logger.ts';
import type { FirewallGap } from '../../../model/problem-texts.ts';
import { guardItems } from '../core/guard-items.ts';
import { findFirewallGap } from './firewall-tools.ts';
import type { HostState } from './host-state.ts';

export const GUARD_OWNER = 'data port guard';
/** A check starts no process unless a program has changed. */
const CHECK_INTERVAL_MS = 4000;

/**
 * Declares `guardItems`. Every node in a swarm has the guard, so this is also where the installation or removal of
 * nftables is noticed. Without it the table stays declared and missing.
 */
export class DataPortGuard {
  #gap: FirewallGap | undefined;
  #stopChecks: (() => void) | undefined;
  readonly #host: HostState;
  readonly #log: Logger;
  readonly #onInstalled: () => void;

  /** @param onInstalled Called when the host has got nftables. */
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
      return guardItems(port, overlayLinks);
    });
  }

  /** Stops looking for tools, and leaves the rules in place. */
  stop(): void {
    this.#stopChecks?.();
  }

  async #checkTools(): Promise<void> {
    const gap = await findFirewallGap();
    if (JSON.stringify(gap) === JSON.stringify(this.#gap)) return;
    this.#gap = gap;
    this.#host.onToolsChanged(gap === undefined);
    if (gap !== undefined) return this.#log.warn({ error: gap.nftError }, 'nftables is missing');
    this.#log.info({}, 'nftables found');
    this.#onInstalled();
  }
}
