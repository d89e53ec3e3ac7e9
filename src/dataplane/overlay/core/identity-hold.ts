import { entryOf } from '../../../base/collections.js';
import type { FdbSet, TablesUpdate } from './diff.js';
import type { EndpointIdentity } from './tables.js';

const textOf = ({ vni, mac }: Pick<FdbSet, 'vni' | 'mac'>) => `${vni} ${mac}`;

/**
 * Keeps the identity of an address's earlier holder in the FDB until all balancers and resolvers have dropped it.
 *
 * They choose by address, and the proxy process applies its rows later than the FDB changes. Without the hold, a
 * connection to an old backend would be sent with the new holder's identity, and accepted. With it, the receiver refuses
 * all frames for that address from this node.
 */
export class IdentityHold {
  /** The maps have the VNI and the MAC as their key. */
  readonly #current = new Map<string, EndpointIdentity>();
  /** Identity MACs that may still be in use, each with the number of the update that ended it. */
  readonly #retired = new Map<string, Map<number, number>>();
  readonly #held = new Map<string, FdbSet>();
  #updates = 0;

  /** Whether the last update lacks an identity that the tables have. */
  get isHolding(): boolean {
    return this.#held.size > 0;
  }

  /** The argument for `confirm`; `undefined` if nothing waits for it. */
  get unconfirmed(): number | undefined {
    return this.#retired.size > 0 ? this.#updates : undefined;
  }

  /** Notes that this endpoint stops being a backend with the next update. */
  retire(endpoint: EndpointIdentity): void {
    if (endpoint.identityMac === endpoint.mac) return;
    const identities = entryOf(this.#retired, textOf(endpoint), () => new Map<number, number>());
    identities.set(endpoint.identityMac, this.#updates + 1);
  }

  /** Returns the update to apply. It also sets the entries that `confirm` has released. */
  filter(update: TablesUpdate): TablesUpdate {
    for (const entry of update.fdbRemoved) this.#replace(textOf(entry), undefined);
    for (const entry of update.fdbSet) this.#replace(textOf(entry), entry);
    this.#updates += 1;
    const fdbRemoved = [...update.fdbRemoved];
    const fdbSet: FdbSet[] = [];
    for (const [key, entry] of this.#held) {
      if (this.#findEarlier(entry) !== undefined) continue;
      this.#held.delete(key);
      fdbSet.push(entry);
    }
    for (const entry of update.fdbSet) {
      const earlier = this.#findEarlier(entry);
      if (earlier === undefined) {
        fdbSet.push(entry);
        continue;
      }
      this.#held.set(textOf(entry), entry);
      // Frames within the node carry no identity, so a local endpoint is left out instead.
      if (entry.port === -1) fdbSet.push({ ...entry, identityMac: earlier });
      else fdbRemoved.push(entry);
    }
    return { ...update, fdbRemoved, fdbSet };
  }

  /** Notes that everything has applied the changes up to the update that `unconfirmed` had named. */
  confirm(update: number): void {
    for (const [key, identities] of this.#retired) {
      for (const [identityMac, ended] of identities)
        if (ended <= update) identities.delete(identityMac);
      if (identities.size === 0) this.#retired.delete(key);
    }
  }

  #replace(key: string, entry: FdbSet | undefined): void {
    const before = this.#current.get(key);
    if (before !== undefined && before.identityMac !== entry?.identityMac) this.retire(before);
    this.#held.delete(key);
    if (entry === undefined) this.#current.delete(key);
    else this.#current.set(key, entry);
  }

  #findEarlier(entry: FdbSet): number | undefined {
    for (const identityMac of this.#retired.get(textOf(entry))?.keys() ?? [])
      if (identityMac !== entry.identityMac) return identityMac;
    return undefined;
  }
}
