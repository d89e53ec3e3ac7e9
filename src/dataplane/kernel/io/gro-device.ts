import { randomInt } from 'node:crypto';
import { release } from 'node:os';
import type { HostState } from '../../host/index.js';
import { addExternalVxlan, findLink, type Netlink, removeLinks } from '../../io/index.js';
import { CONSTANTS } from '../wire/layout.js';
import { GRO_NAME, linkItems, raiseLink } from './devices.js';
import type { Programs } from './programs.js';

const OWNER = 'kernel path: GRO';
/** The dynamic ports (RFC 6335 §6) among those that Linux gives to clients. */
const PORTS = [49_152, 61_000] as const;

/**
 * A second vxlan device, which lets GRO join encrypted datagrams and envelopes.
 *
 * From Linux 6.16, GRO skips the socket look-up while a namespace has exactly one tunnel socket (`udp4_gro_lookup_skb`).
 * It then gives all datagrams of the data port to the vxlan device's handler, which joins only VXLAN, and the packet thread
 * gets the others one by one. With two such sockets `select_socket` decides again. The look-up costs plain VXLAN some time,
 * so the device exists only while it is needed. It is no port, so `from_endpoint` drops whatever reaches it.
 */
export class GroDevice {
  readonly #programs: Programs;
  readonly #host: HostState;
  readonly #run: (step: (netlink: Netlink) => Promise<unknown>) => Promise<boolean>;
  readonly #isUseful = release().localeCompare('6.16', 'en', { numeric: true }) >= 0;
  #isWanted = false;

  /** @param run Runs a change of links after the earlier ones. Its result is false if the kernel path has stopped. */
  constructor(
    programs: Programs,
    host: HostState,
    run: (step: (netlink: Netlink) => Promise<unknown>) => Promise<boolean>,
  ) {
    this.#programs = programs;
    this.#host = host;
    this.#run = run;
  }

  set(isWanted: boolean): void {
    if (!this.#isUseful || isWanted === this.#isWanted) return;
    this.#isWanted = isWanted;
    this.#host.release(OWNER);
    const apply = () => this.#run((netlink) => this.#apply(netlink));
    // The host's state repeats a creation that has failed, and reports it.
    void apply()
      .catch(() => true)
      .then((isRunning) => {
        if (!isRunning || !this.#isWanted) return;
        const filter = this.#programs.filter('from_endpoint', GRO_NAME);
        void this.#host.want(OWNER, linkItems(filter, apply));
      });
  }

  /** Leaves the device in place. */
  close(): void {
    this.#isWanted = false;
    this.#host.release(OWNER);
  }

  async #apply(netlink: Netlink): Promise<void> {
    if (!this.#isWanted) return removeLinks(netlink, [GRO_NAME]);
    const { SOURCE_PORT_MIN } = CONSTANTS;
    if ((await findLink(netlink, GRO_NAME)) === undefined)
      await addExternalVxlan(netlink, { name: GRO_NAME }, randomInt(...PORTS), SOURCE_PORT_MIN);
    await raiseLink(netlink, GRO_NAME, this.#programs.fds.from_endpoint).catch(async (error) => {
      // Its port may be taken, and the next attempt chooses another.
      await removeLinks(netlink, [GRO_NAME]);
      throw error;
    });
  }
}
