/** The addresses that a node offers besides its advertised one (ADR 110). */
import { canonicalAddress } from '../base/ip-address.ts';
import type { Labels } from './swarm-model.ts';

/** An engine label, whose value is a list with commas. */
export const OTHER_ADDRESSES_LABEL = 'shoal.other-addresses';
export const OTHER_ADDRESSES_MAX = 4;

/** Addresses that lead to the host which uses them, or to many hosts. */
const NOT_OF_A_PEER = /^(0\.|127\.|169\.254\.|22[4-9]\.|2[3-5]\d\.|::|fe80:|ff..:)/;

/** Skips malformed entries. */
export function decodeOtherAddresses(engineLabels: Labels): string[] {
  return (engineLabels[OTHER_ADDRESSES_LABEL] ?? '')
    .split(',', OTHER_ADDRESSES_MAX)
    .flatMap((text) => canonicalAddress(text) ?? [])
    .filter((address) => !NOT_OF_A_PEER.test(address));
}
