import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { attempt } from '../../base/attempt.ts';
import { isShoalLink } from '../../dataplane/host/index.ts';
import {
  findLinkOfAddress,
  type Link,
  queryLink,
  watchLinks,
  withNetlink,
} from '../../dataplane/io/index.ts';

/** Container engines add and remove links in bursts. */
const SETTLE_MS = 1000;

export interface AddressLink {
  readonly address: string;
  readonly name: string;
  /** `link` is absent if the link no longer exists. */
  readonly link: Link | undefined;
  /** The link no longer has the address, which had this form with its prefix length. */
  readonly lostCidr?: string;
}

/** Knows the links of this node's addresses, also after an address has gone, and reports changes of links. */
export class OwnLinks {
  readonly #unwatch: () => void;
  #seen = new Map<string, { readonly name: string; readonly cidr: string } | undefined>();
  #timer: NodeJS.Timeout | undefined;

  constructor(addresses: readonly string[], onChange: () => void) {
    this.setAddresses(addresses);
    this.#unwatch = watchLinks((name) => {
      if (isShoalLink(name)) return;
      this.#timer ??= setTimeout(() => {
        this.#timer = undefined;
        // A host that is out of descriptors cannot read its links, which must not end the agent.
        attempt(onChange);
      }, SETTLE_MS).unref();
    });
  }

  setAddresses(addresses: readonly string[]): void {
    this.#seen = new Map(addresses.map((address) => [address, this.#seen.get(address)]));
    for (const [label, entries = []] of Object.entries(networkInterfaces()))
      for (const { address, cidr } of entries)
        if (this.#seen.has(address))
          // An address with a label is listed under `eth0:label`.
          this.#seen.set(address, { name: label.replace(/:.*/, ''), cidr: cidr ?? address });
  }

  /** Leaves out an address that this host was never seen to have, such as that of its NAT. */
  list(): Promise<AddressLink[]> {
    return withNetlink(undefined, async (netlink) => {
      const found: AddressLink[] = [];
      for (const [address, seen] of this.#seen) {
        const link = isIP(address) ? await findLinkOfAddress(netlink, address) : undefined;
        if (link !== undefined) found.push({ address, name: link.name, link });
        else if (seen !== undefined)
          found.push({
            address,
            name: seen.name,
            link: queryLink(netlink, seen.name),
            lostCidr: seen.cidr,
          });
      }
      return found;
    });
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#unwatch();
  }
}
