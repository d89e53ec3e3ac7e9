import { addCount } from '../../../base/collections.ts';
import type { Claims } from './claims.ts';
import type { OverlayService } from './inputs.ts';
import type { TableLimits, VtepKey } from './tables.ts';

type TableDemand = OverlayService | { readonly claims: Claims };

/** Counts the entries that inputs ask for, also those that they lose in a conflict. */
export class TableUsage {
  readonly #limits: TableLimits;
  readonly #counts = { ports: 0, macs: 0, addresses: 0, vips: 0 };
  readonly #vteps = new Map<VtepKey, number>();

  constructor(limits: TableLimits) {
    this.#limits = limits;
  }

  get fits(): boolean {
    const { ports, macs, addresses, vips } = this.#counts;
    const limits = this.#limits;
    return (
      ports <= limits.ports &&
      macs <= limits.macs &&
      vips <= limits.vips &&
      addresses + vips <= limits.neighbors &&
      this.#vteps.size <= limits.vteps
    );
  }

  /** @param sign -1 takes the input back. */
  add(input: TableDemand, sign: 1 | -1): void {
    if ('vips' in input) {
      this.#counts.vips += sign * input.vips.length;
      return;
    }
    for (const claim of input.claims) {
      if (typeof claim === 'string') continue;
      if (claim.port !== undefined) this.#counts.ports += sign;
      if (claim.fdb !== undefined) this.#counts.macs += sign;
      this.#counts.addresses += sign * claim.addresses.length;
      if (claim.remote !== undefined) addCount(this.#vteps, claim.remote.key, sign);
    }
  }

  /** Adds the input if all of its entries fit. */
  admit(input: TableDemand): boolean {
    this.add(input, 1);
    if (this.fits) return true;
    this.add(input, -1);
    return false;
  }
}
