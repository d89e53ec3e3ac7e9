import { type BindTo, rangesInclude } from '../../../../base/address-ranges.ts';
import { BIND_ADDRESSES_MAX } from '../../model.ts';
import { addressWords } from '../../ports/client-address.ts';

/** Listens on all addresses, IPv4 and IPv6. */
export const ANY_ADDRESS: readonly string[] = ['::'];

export interface OwnAddress {
  /** A link-local address has its zone: `fe80::1%eth0`. */
  readonly address: string;
  readonly ifname: string;
}

/**
 * Selects the addresses that a port listens on from those of the node; beyond the maximum, the last in sort order are
 * omitted.
 */
export function bindAddresses(
  bind: BindTo | undefined,
  own: readonly OwnAddress[],
): { readonly addresses: readonly string[]; readonly omitted: number } {
  if (bind === undefined) return { addresses: ANY_ADDRESS, omitted: 0 };
  const bound = own.filter(
    ({ address, ifname }) =>
      bind.interfaces.has(ifname) || rangesInclude(bind.ranges, addressWords(address)),
  );
  const all = [...new Set(bound.map(({ address }) => address))].sort();
  const addresses = all.slice(0, BIND_ADDRESSES_MAX);
  return { addresses, omitted: all.length - addresses.length };
}
