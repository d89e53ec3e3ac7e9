import { networkInterfaces } from 'node:os';
import { findLink, ignoring, type Netlink, setFilter } from '../../../io/index.js';
import { Mirror } from '../../../kernel/core/mirror.js';
import { GATE_FILTER } from '../../../kernel/io/devices.js';
import { divertFirstPackets, isDiverting } from '../../../kernel/io/firewall.js';
import type { Programs } from '../../../kernel/io/programs.js';
import { encode, indexKey, MAPS, PRESENT } from '../../../kernel/wire/layout.js';
import { parseAddress } from '../../../wire/address.js';

const MTU_BYTES_MAX = 0xffff;

/** Keeps `from_outside` on the host's Ethernet links that have addresses. Clients on other links use the proxy. */
export class ExternalDevices {
  readonly #programs: Programs;
  readonly #externalDevices: Mirror;
  readonly #locals: Mirror;
  #links = new Set<number>();
  /** The veth for which the nftables table was loaded. */
  #divertedTo = 0;
  #onFailure: ((reason: string) => void) | undefined;

  /** @param onFailure Called once, if nftables is not available. */
  constructor(programs: Programs, onFailure: (reason: string) => void) {
    this.#onFailure = onFailure;
    this.#programs = programs;
    this.#externalDevices = new Mirror(programs.maps.external_devs);
    this.#locals = new Mirror(programs.maps.locals);
  }

  /** Whether nftables has refused the table, and has not accepted it since. */
  get hasFailed(): boolean {
    return this.#onFailure === undefined && this.#divertedTo === 0;
  }

  has(index: number): boolean {
    return this.#links.has(index);
  }

  /** The next `update` attaches the link's filter again. @returns Whether it is an external device. */
  forget(index: number): boolean {
    return this.#links.delete(index);
  }

  /** @param entry The veth of the host's attachment to the ingress network. */
  async update(netlink: Netlink, entry: number): Promise<void> {
    if (entry !== this.#divertedTo || !isDiverting()) {
      const inner = (await findLink(netlink, entry))?.peerIndex;
      // Its routes appear when it has been configured, which leads here again.
      if (inner === undefined || !(await findLink(netlink, inner))?.isUp) return;
      try {
        await divertFirstPackets(netlink, inner);
      } catch (error) {
        this.#onFailure?.((error as Error).message);
        this.#onFailure = undefined;
        return;
      }
      this.#divertedTo = entry;
    }
    const own = ownAddresses().slice(0, MAPS.locals.entriesMax);
    this.#locals.replace(own.map(({ bytes }) => [bytes, PRESENT]));
    const devices = new Map<number, Buffer>();
    for (const [name, mac] of new Map(own.map(({ name, mac }) => [name, mac]))) {
      const link = await findLink(netlink, name);
      if (link?.framing === 'ethernet' && devices.size < MAPS.external_devs.entriesMax)
        devices.set(
          link.index,
          encode('external_dev', { mtu: Math.min(link.mtuBytes, MTU_BYTES_MAX), mac }),
        );
    }
    this.#externalDevices.replace(
      Array.from(devices, ([index, device]) => [indexKey(index), device]),
    );
    const added = [...devices.keys()].filter((index) => !this.has(index));
    this.#links = new Set(devices.keys());
    for (const index of added)
      await setFilter(netlink, index, this.#programs.fds.from_outside, GATE_FILTER).catch(
        ignoring('ENODEV'),
      );
  }
}

/** Tasks have their own routes to the clients on Shoal's links. */
function ownAddresses(): { name: string; mac: number; bytes: Buffer }[] {
  return Object.entries(networkInterfaces()).flatMap(([label, addresses = []]) =>
    addresses.flatMap(({ address, mac, scopeid }) => {
      const bytes = parseAddress(address);
      if (
        bytes === undefined ||
        scopeid ||
        label.startsWith('shoal-') ||
        /^127\.|^::1$/.test(address)
      )
        return [];
      return {
        name: label.replace(/:.*/, ''),
        mac: Number.parseInt(mac.replaceAll(':', ''), 16),
        bytes: Buffer.from(bytes),
      };
    }),
  );
}
