/**
 * A conntrack entry outlives the DNAT rule that made it, and each datagram renews it. So when a port passes from
 * Docker to the agent, a client with a fixed source port would keep going to Docker's target. If the rule still
 * exists, the next datagram makes a new entry.
 */

import { readFileSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { attempt } from '../../base/attempt.ts';
import { deleteEntry, listUdpDnat } from './netlink/conntrack.ts';
import { isLocalAddress } from './netlink/route-lookup.ts';
import { NETLINK_NETFILTER, type Netlink, withNetlink } from './netlink/socket.ts';
import { inNetnsOrHere } from './netns.ts';
import { AF } from './sockets.ts';

const ANY_ADDRESS = '::';

/** Deletes the conntrack entries that send datagrams for a newly opened UDP port somewhere else. */
export class StaleDnat {
  readonly #onError: (error: Error) => void;
  readonly #netns: string | undefined;
  /** Listen addresses by port. */
  #opened = new Map<number, readonly string[]>();
  #work: Promise<void> = Promise.resolve();

  /** @param netns Namespace file; absent: the caller's own. */
  constructor(onError: (error: Error) => void, netns?: string) {
    this.#onError = onError;
    this.#netns = netns;
  }

  /** Ports that open together share one pass over the table. @param addresses `::` for all of the host. */
  clear(port: number, addresses: readonly string[]): Promise<void> {
    if (this.#opened.size === 0)
      this.#work = this.#work.then(() => this.#clearOpened()).catch(this.#onError);
    this.#opened.set(port, addresses);
    return this.#work;
  }

  async #clearOpened(): Promise<void> {
    await setImmediate();
    const opened = this.#opened;
    this.#opened = new Map();
    if (!this.#hasEntries()) return;
    await withNetlink(this.#netns, async (routes) => {
      const local = new Map<string, boolean>();
      const isOpenAt = (address: string, listening: readonly string[] = []) => {
        if (!listening.includes(ANY_ADDRESS))
          return listening.some((one) => one.split('%', 1)[0] === address);
        // The host may also translate what it forwards to the same port of other addresses.
        if (!local.has(address)) local.set(address, isLocalAddress(routes, address));
        return local.get(address);
      };
      const clear = async (table: Netlink) => {
        for (const family of [AF.INET, AF.INET6])
          for (const entry of await listUdpDnat(table, family))
            if (isOpenAt(entry.address, opened.get(entry.port)))
              await deleteEntry(table, entry.identity);
      };
      await withNetlink(this.#netns, clear, NETLINK_NETFILTER);
    });
  }

  /** A request would load the conntrack modules on a host that does without them. */
  #hasEntries(): boolean {
    const path = '/proc/sys/net/netfilter/nf_conntrack_count';
    return (
      Number(attempt(() => inNetnsOrHere(this.#netns, () => readFileSync(path, 'latin1')))) > 0
    );
  }
}
