import { TRUST_GRACE_MS } from '../model/trust.ts';

/**
 * Managers of 0.9 issue no grants until all their nodes have once been ready on 0.8 or later, so one old node that is
 * switched off holds that back. In such a swarm no record has a grant, and nodes of 0.9 do not seal theirs. Verifying
 * them would cut off every task, so records are exempt while the assignments have no keys for grants.
 *
 * The exemption outlasts the arrival of the keys by the grace period, so that a peer that hears from the managers a
 * little later loses no traffic. A restart grants no new grace period.
 */
export class UnverifiedSwarm {
  isExempt = false;
  readonly #onChange: () => void;
  #grace: NodeJS.Timeout | undefined;

  /** @param onChange Called after `isExempt` has changed. */
  constructor(onChange: () => void) {
    this.#onChange = onChange;
  }

  update(grantKeys: readonly string[] | undefined): void {
    if (grantKeys === undefined) this.#set(true);
    else if (this.isExempt)
      this.#grace ??= setTimeout(() => this.#set(false), TRUST_GRACE_MS).unref();
  }

  close(): void {
    clearTimeout(this.#grace);
    this.#grace = undefined;
  }

  #set(isExempt: boolean): void {
    this.close();
    if (isExempt === this.isExempt) return;
    this.isExempt = isExempt;
    this.#onChange();
  }
}
