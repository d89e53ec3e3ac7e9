import type { TablesUpdate } from '../../overlay/index.ts';
import { CONSTANTS, decode } from '../wire/layout.ts';
import type { ByteMap } from './mirror.ts';

type Words = readonly number[];

/**
 * Remembers which identity held each address in the maps of an earlier process. The backends in those maps are adopted
 * by address, so one must be deleted before its address goes to another identity (ADR 40).
 */
export class AdoptedIdentities {
  /** The key is VNI and MAC. */
  readonly #holders = new Map<string, { identityMac?: number; readonly addresses: Words[] }>();

  constructor(maps: Readonly<Record<'endpoints' | 'neighbors', ByteMap>>) {
    const holderOf = (vni: number, mac: number) =>
      this.#holders.getOrInsertComputed(`${vni} ${mac}`, () => ({ addresses: [] }));
    for (const [keyBytes, valueBytes] of maps.endpoints.entries()) {
      const key = decode('endpoint_key', keyBytes);
      const { mac, flags } = decode('endpoint', valueBytes);
      if (mac === key.mac) continue;
      if (flags & CONSTANTS.IS_LOCAL) holderOf(key.vni, mac).identityMac = key.mac;
      else holderOf(key.vni, key.mac).identityMac = mac;
    }
    for (const [key, value] of maps.neighbors.entries()) {
      const { vni, address } = decode('neighbor_key', key);
      this.#holders.get(`${vni} ${decode('mac', value).words}`)?.addresses.push(address);
    }
  }

  /** Returns the addresses that the update gives to another identity, each once. */
  takeReassigned({ fdbSet }: TablesUpdate): Words[] {
    if (this.#holders.size === 0) return [];
    return fdbSet.flatMap(({ vni, mac, identityMac }) => {
      const holder = this.#holders.get(`${vni} ${mac}`);
      // An entry without an identity says nothing about who holds the address.
      if (holder === undefined || holder.identityMac === identityMac || identityMac === mac)
        return [];
      this.#holders.delete(`${vni} ${mac}`);
      return holder.addresses;
    });
  }

  /** Call when no adopted backend is left. */
  clear(): void {
    this.#holders.clear();
  }
}
